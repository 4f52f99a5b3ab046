package crypto

import (
	"crypto/hpke"
	"encoding/binary"
	"math"
	"slices"

	"github.com/sotto-relay/sotto/internal/wire"
	"github.com/sotto-relay/sotto/internal/wire/label"
)

// A SEALED payload (native.md "Sealing") is the recipient's Ed25519 key (32), the
// suite (1), the key id (8), and HPKE's encapsulated key (32, or 1120 with
// X-Wing) and ciphertext with its tag (16). The plaintext is a length (4,
// big-endian, not counting itself), a content with its type byte, and zeros up to
// a Padmé length.
const (
	typeSealed = 0x1c
	sealedHead = targetSize + 1 + 8
	lengthSize = 4
)

// Seal makes the payload of a SEALED frame with that message id, and the signature for the frame's
// header. Only the holder of the key's private half can open it, and only as a frame from this sender,
// with this id. It returns ErrMalformed if [Content.AppendBinary] refuses the content or the content
// has 1 GiB or more, and ErrWeakKey for a low-order key.
func Seal(from *Identity, to *SealKey, id [16]byte, c Content) (payload []byte, sig [64]byte, err error) {
	// One buffer holds all that is signed, and the content is encrypted where it stands.
	const start = framePrefixSize + sealedHead
	b, err := pad(c, start+to.suite.encapsulatedSize(), tagSize)
	if err != nil {
		return nil, sig, err
	}
	head := appendFramePrefix(b[:0], typeSealed, id)
	head = append(head, to.owner[:]...)
	head = append(head, byte(to.suite))
	copy(b[len(head):], to.id[:])
	if to.sealInPlace(b[start:], sealInfo(to.suite, from.public, to.owner, id)) != nil {
		return nil, sig, ErrWeakKey // only the exchange with a low-order key can fail
	}
	return b[framePrefixSize:], from.Sign(b), nil
}

// OpenSealed opens the payload of a SEALED frame from sender with that message id and header
// signature, with whichever of keys the payload is sealed to.
//
// It returns ErrMalformed if the payload is too short, or its content or padding is invalid. It
// returns ErrUnknownKey for an unknown suite or a key that is not among keys, ErrWeakKey for a weak
// sender, ErrSignature for a wrong signature, and ErrOpen for any other failure.
func OpenSealed(sender PublicKey, id [16]byte, sig *[64]byte, payload []byte, keys ...*OpenKey) (Content, error) {
	c, _, err := OpenWithToken(sender, id, sig, payload, keys...)
	return c, err
}

// OpenWithToken is like [OpenSealed], but also returns the token of a letter that [LetterKeys] has sealed.
func OpenWithToken(
	sender PublicKey, id [16]byte, sig *[64]byte, payload []byte, keys ...*OpenKey,
) (Content, ReceiptToken, error) {
	if len(payload) < sealedHead {
		return Content{}, ReceiptToken{}, ErrMalformed
	}
	if err := VerifyFrame(sender, typeSealed, id, payload, sig); err != nil {
		return Content{}, ReceiptToken{}, err
	}
	padded, token, err := decrypt(sender, id, payload, keys)
	if err != nil {
		return Content{}, ReceiptToken{}, err
	}
	c, err := unpad(padded)
	if err != nil {
		return Content{}, ReceiptToken{}, err
	}
	return c, token, nil
}

// decrypt uses the key that the head of a payload names. A key from NewOpenKey has one id for both forms, so it tries both.
func decrypt(sender PublicKey, id [16]byte, payload []byte, keys []*OpenKey) (padded []byte, token ReceiptToken, err error) {
	name := keyName{
		owner: PublicKey(payload[:targetSize]),
		suite: Suite(payload[targetSize]),
		id:    KeyID(payload[targetSize+1 : sealedHead]),
	}
	i := slices.IndexFunc(keys, func(k *OpenKey) bool { return k.keyName == name || k.takesLetterKey(name) })
	if i < 0 {
		return nil, token, ErrUnknownKey
	}
	key := keys[i]
	if key.takesLetterKey(name) {
		if padded, token, err := key.xwing().openWithLetterKey(sender, id, payload); err == nil {
			return padded, token, nil
		}
	}
	if key.keyName == name {
		info := sealInfo(key.suite, sender, key.owner, id)
		if padded, err := hpke.Open(key.hpke(), hpke.HKDFSHA256(), hpke.AES256GCM(), info, payload[sealedHead:]); err == nil {
			return padded, token, nil
		}
	}
	return nil, token, ErrOpen
}

func sealInfo(s Suite, sender, recipient PublicKey, id [16]byte) []byte {
	b := make([]byte, 0, len(label.Seal)+1+32+32+16)
	b = append(b, label.Seal...)
	b = append(b, byte(s))
	b = append(b, sender[:]...)
	b = append(b, recipient[:]...)
	return append(b, id[:]...)
}

// pad returns the plaintext for c, with that many bytes of room before and after it.
func pad(c Content, before, after int) ([]byte, error) {
	n := c.encodedLen()
	if n > math.MaxInt32/2 { // so that nothing below overflows, in 32 bits either
		return nil, ErrMalformed
	}
	b := make([]byte, before, before+wire.PadUp(lengthSize+n)+after)
	b = binary.BigEndian.AppendUint32(b, uint32(n))
	b, err := c.AppendBinary(b)
	if err != nil {
		return nil, err
	}
	return b[:cap(b)], nil
}

func unpad(b []byte) (Content, error) {
	if len(b) < lengthSize || len(b) != wire.PadUp(len(b)) {
		return Content{}, ErrMalformed
	}
	n := binary.BigEndian.Uint32(b)
	b = b[lengthSize:]
	if uint64(n) > uint64(len(b)) || !isZero(b[n:]) {
		return Content{}, ErrMalformed
	}
	return ParseContent(b[:n:n])
}
