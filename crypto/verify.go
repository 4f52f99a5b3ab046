package crypto

import (
	"encoding/hex"

	"filippo.io/edwards25519"

	"github.com/sotto-relay/sotto/crypto/internal/curve"
)

// A PublicKey is an Ed25519 public key (RFC 8032), which is also the name of
// whoever holds it. Keys are equal when their bytes are. A PublicKey need not be
// a valid one: [PublicKey.Check] tells.
type PublicKey [32]byte

// ParsePublicKey reads the 64 lower-case hexadecimal digits that
// [PublicKey.String] writes, and nothing else: the error is [ErrMalformed]. It
// does not check the key.
func ParsePublicKey(s string) (PublicKey, error) {
	var k PublicKey
	if !decodeHex(k[:], s) {
		return PublicKey{}, ErrMalformed
	}
	return k, nil
}

// decodeHex fills dst from exactly that many bytes in canonical, lower-case hex.
func decodeHex(dst []byte, s string) bool {
	b, err := hex.DecodeString(s)
	if err != nil || len(b) != len(dst) || hex.EncodeToString(b) != s {
		return false
	}
	copy(dst, b)
	return true
}

// String returns the key as 64 lower-case hexadecimal digits.
func (k PublicKey) String() string { return hex.EncodeToString(k[:]) }

// Check returns [ErrWeakKey] if k has a small order, is not canonically encoded
// or is no point of the curve. Nobody can be shown to hold such a key, since
// anybody can make signatures that a verifier following RFC 8032 accepts for it.
func (k PublicKey) Check() error {
	if !curve.IsValid((*[32]byte)(&k)) {
		return ErrWeakKey
	}
	return nil
}

// point decodes k, unless Check refuses it.
func (k *PublicKey) point() (*edwards25519.Point, error) {
	p := new(edwards25519.Point)
	if !curve.SetPoint(p, (*[32]byte)(k)) {
		return nil, ErrWeakKey
	}
	return p, nil
}

// Verify returns nil if sig is the Ed25519 signature by pub over msg. A pub that
// [PublicKey.Check] refuses is [ErrWeakKey]; everything else that is wrong,
// among it a small-order or non-canonical R, is [ErrSignature].
//
// It is stricter than crypto/ed25519, which accepts such keys (brep.md "Keys"). Like crypto/ed25519,
// it uses the equation without the cofactor.
func Verify(pub PublicKey, msg []byte, sig *[64]byte) error {
	return verify(pub, nil, msg, sig)
}

// verify is Verify for the concatenation of prefix and msg.
func verify(pub PublicKey, prefix, msg []byte, sig *[64]byte) error {
	switch curve.Verify((*[32]byte)(&pub), prefix, msg, sig) {
	case nil:
		return nil
	case curve.ErrKey:
		return ErrWeakKey
	}
	return ErrSignature
}
