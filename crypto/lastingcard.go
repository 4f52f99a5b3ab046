package crypto

import (
	"slices"

	"github.com/sotto-relay/sotto/internal/wire/label"
)

// A lasting card (spec groups.md, "Lasting cards") is the version (1, 01), the identity's Ed25519 key (32), an
// X-Wing key (1216), and the identity's signature (64) over a label and all of that.
const (
	lastingVersion = 1
	lastingSigned  = 1 + 32 + xwingSize
	lastingSize    = lastingSigned + 64
)

// A LastingCard names the key to which the keys of hosted groups are sealed. That key is derived from the identity
// and never expires, so every device of the identity has it, and so does whoever steals the identity. It is immutable.
type LastingCard struct {
	key     *SealKey
	encoded []byte
}

// LastingCard returns the identity's lasting card, and the key that opens what is sealed to it.
func (id *Identity) LastingCard() (*LastingCard, *OpenKey, error) {
	seed := derive(id.key().Seed(), label.LastingKey, nil, 32)
	private, err := SuiteXWing.privateKey(seed)
	if err != nil {
		return nil, nil, err
	}
	signed := slices.Concat([]byte{lastingVersion}, id.public[:], private.PublicKey().Bytes())
	signature := id.Sign(lastingToSign(signed))
	card, err := newLastingCard(append(signed, signature[:]...))
	if err != nil {
		return nil, nil, err
	}
	return card, newOpenKey(card.key.keyName, private), nil
}

// ParseLastingCard reads a lasting card and verifies it. The errors are those of [ParseCard].
func ParseLastingCard(b []byte) (*LastingCard, error) {
	if len(b) != lastingSize || b[0] != lastingVersion {
		return nil, ErrMalformed
	}
	err := Verify(PublicKey(b[1:33]), lastingToSign(b), (*[64]byte)(b[lastingSigned:]))
	if err != nil {
		return nil, err
	}
	return newLastingCard(slices.Clone(b))
}

func newLastingCard(encoded []byte) (*LastingCard, error) {
	key, err := NewSealKey(PublicKey(encoded[1:33]), SuiteXWing, KeyID([]byte(label.LastingKeyID)), encoded[33:lastingSigned])
	if err != nil {
		return nil, err
	}
	return &LastingCard{key, encoded}, nil
}

func lastingToSign(card []byte) []byte {
	return append([]byte(label.LastingCard), card[:lastingSigned]...)
}

// Identity returns whose card it is.
func (c *LastingCard) Identity() PublicKey { return c.key.owner }

// SealKey returns the card's key, which is of [SuiteXWing].
func (c *LastingCard) SealKey() *SealKey { return c.key }

// Bytes returns a copy of the encoded card.
func (c *LastingCard) Bytes() []byte { return slices.Clone(c.encoded) }
