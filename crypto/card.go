package crypto

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"math"
	"time"

	"github.com/sotto-relay/sotto/internal/wire/label"
)

// A card (native.md "Sealing") is the version (1, 01), the identity's Ed25519 key
// (32), a serial (8), not-before and not-after (8 each, milliseconds since 1970),
// an X25519 key (32), an X-Wing key (1216), and the identity's signature (64) over
// a label and all of that. Integers are big-endian.
const (
	cardVersion = 1
	cardSigned  = 1 + 32 + 3*8 + 32 + xwingSize
	xwingSize   = 1216

	// CardSize is the length of a card in bytes.
	CardSize = cardSigned + 64

	// MaxCardLife is the longest that a card may be valid for.
	MaxCardLife = 90 * 24 * time.Hour
)

// A Card is an identity's signed statement of the keys to which others should seal their messages for
// it. It is immutable.
type Card struct {
	identity            PublicKey
	serial              uint64
	notBefore, notAfter time.Time
	x25519, xwing       *SealKey
	letterKeyID         KeyID
	encoded             []byte
}

// ParseCard reads a card and verifies it: whoever made it holds the identity's secret key. The caller
// must check its validity period with [Card.ValidAt], and compare its serial with those of the
// identity's other cards.
//
// It returns ErrMalformed for a wrong length or version, an invalid X-Wing key, or a validity period
// that is invalid or longer than [MaxCardLife]. It returns ErrWeakKey for a weak identity or X25519
// key, and ErrSignature for a wrong signature.
func ParseCard(b []byte) (*Card, error) {
	if len(b) != CardSize || b[0] != cardVersion {
		return nil, ErrMalformed
	}
	encoded := append([]byte(nil), b...)
	id := PublicKey(encoded[1:33])
	if err := Verify(id, cardToSign(encoded), (*[64]byte)(encoded[cardSigned:])); err != nil {
		return nil, err
	}
	from, to := binary.BigEndian.Uint64(encoded[41:]), binary.BigEndian.Uint64(encoded[49:])
	if to > math.MaxInt64 || from > to || to-from > uint64(MaxCardLife/time.Millisecond) {
		return nil, ErrMalformed
	}
	sum := sha256.Sum256(encoded)
	name := KeyID(sum[:8])
	x25519, err := NewSealKey(id, SuiteX25519, name, encoded[57:89])
	if err != nil {
		return nil, err
	}
	xwing, err := NewSealKey(id, SuiteXWing, name, encoded[89:cardSigned])
	if err != nil {
		return nil, err
	}
	letterKeySum := sha256.Sum256(append([]byte(label.LetterKeyID), encoded...))
	return &Card{
		identity: id, serial: binary.BigEndian.Uint64(encoded[33:]),
		notBefore: time.UnixMilli(int64(from)), notAfter: time.UnixMilli(int64(to)),
		x25519: x25519, xwing: xwing, letterKeyID: KeyID(letterKeySum[:8]), encoded: encoded,
	}, nil
}

func cardToSign(card []byte) []byte {
	return append([]byte(label.Card), card[:cardSigned]...)
}

// Identity returns whose card it is.
func (c *Card) Identity() PublicKey { return c.identity }

// Serial returns the number of the card: of two cards of one identity, the card with the higher number
// is the newer.
func (c *Card) Serial() uint64 { return c.serial }

// NotBefore returns the first moment that the card is valid at.
func (c *Card) NotBefore() time.Time { return c.notBefore }

// NotAfter returns the last moment that the card is valid at.
func (c *Card) NotAfter() time.Time { return c.notAfter }

// ValidAt reports whether the card is valid at a time.
func (c *Card) ValidAt(t time.Time) bool {
	return !t.Before(c.notBefore) && !t.After(c.notAfter)
}

// KeyID returns the id by which sealed messages name the card.
func (c *Card) KeyID() KeyID { return c.xwing.id }

// LetterKeyID returns the id by which the letters that [LetterKeys] has sealed name the card.
func (c *Card) LetterKeyID() KeyID { return c.letterKeyID }

// SealKey returns the card's key of a suite; nil if there is none.
func (c *Card) SealKey(s Suite) *SealKey {
	switch s {
	case SuiteX25519:
		return c.x25519
	case SuiteXWing:
		return c.xwing
	}
	return nil
}

// Bytes returns the encoded card, a copy.
func (c *Card) Bytes() []byte { return append([]byte(nil), c.encoded...) }

// CardKeys are the secret halves of a card's keys. They are immutable, and show
// no secret however they are printed.
type CardKeys struct {
	secret hidden[[64]byte] // X25519 private key 32 ‖ X-Wing seed 32
	public [32 + xwingSize]byte
}

// GenerateCardKeys returns new random keys.
func GenerateCardKeys() (*CardKeys, error) {
	var secret [64]byte
	if _, err := rand.Read(secret[:]); err != nil {
		return nil, fmt.Errorf("crypto: generating the keys of a card: %w", err)
	}
	return NewCardKeys(&secret)
}

// NewCardKeys returns the keys whose [CardKeys.Secret] is given: the 32 bytes of an
// X25519 key, and the 32-byte seed of an X-Wing key. Zeros are [ErrWeakKey].
func NewCardKeys(secret *[64]byte) (*CardKeys, error) {
	k := &CardKeys{secret: hide(*secret)}
	public := k.public[:0]
	for i, s := range []Suite{SuiteX25519, SuiteXWing} {
		key, err := s.privateKey(secret[32*i:][:32])
		if err != nil {
			return nil, err
		}
		public = append(public, key.PublicKey().Bytes()...)
	}
	return k, nil
}

// Secret returns the argument for [NewCardKeys]. It opens every message that was sealed to a card with
// these keys. Store it like a secret key, and erase it once no more such messages can arrive.
func (k *CardKeys) Secret() [64]byte { return k.secret() }

// OpenKeys returns the keys that open the messages sealed to a card. It returns ErrUnknownKey if the
// card was not made with k.
func (k *CardKeys) OpenKeys(c *Card) ([]*OpenKey, error) {
	if string(c.encoded[57:cardSigned]) != string(k.public[:]) {
		return nil, ErrUnknownKey
	}
	secret := k.secret()
	var keys []*OpenKey
	for i, s := range []Suite{SuiteX25519, SuiteXWing} {
		key, err := NewOpenKey(c.identity, s, c.KeyID(), secret[32*i:][:32])
		if err != nil {
			return nil, err
		}
		key.letterKeyID = c.letterKeyID
		keys = append(keys, key)
	}
	return keys, nil
}

// NewCard signs a card. Times are truncated to the millisecond. It returns ErrMalformed for times
// before 1970, and for times that [ParseCard] would refuse.
func NewCard(id *Identity, serial uint64, notBefore, notAfter time.Time, k *CardKeys) (*Card, error) {
	if notBefore.UnixMilli() < 0 || notAfter.UnixMilli() < 0 {
		return nil, ErrMalformed
	}
	b := make([]byte, 0, CardSize)
	b = append(b, cardVersion)
	b = append(b, id.public[:]...)
	b = binary.BigEndian.AppendUint64(b, serial)
	b = binary.BigEndian.AppendUint64(b, uint64(notBefore.UnixMilli()))
	b = binary.BigEndian.AppendUint64(b, uint64(notAfter.UnixMilli()))
	b = append(b, k.public[:]...)
	sig := id.Sign(cardToSign(b))
	return ParseCard(append(b, sig[:]...))
}
