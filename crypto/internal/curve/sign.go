package curve

import (
	"crypto/ed25519"
	"crypto/fips140"
	"crypto/sha512"
	"slices"

	"filippo.io/edwards25519"
)

// Sign returns the signature that crypto/ed25519 makes over the concatenation of prefix and msg. It
// follows RFC 8032, section 5.1.6, and uses only constant-time operations.
func Sign(key ed25519.PrivateKey, prefix, msg []byte) (sig [64]byte) {
	if fips140.Enabled() {
		return [64]byte(ed25519.Sign(key, slices.Concat(prefix, msg)))
	}
	var s, r, k edwards25519.Scalar
	expanded := sha512.Sum512(key[:ed25519.SeedSize])
	_, _ = s.SetBytesWithClamping(expanded[:32]) // fails only for another length
	setHash(&r, expanded[32:], prefix, msg)
	copy(sig[:32], new(edwards25519.Point).ScalarBaseMult(&r).Bytes())
	setHash(&k, sig[:32], key[ed25519.SeedSize:], prefix, msg)
	copy(sig[32:], s.MultiplyAdd(&k, &s, &r).Bytes())
	return sig
}

// setHash sets s to the SHA-512 hash of the concatenated parts.
func setHash(s *edwards25519.Scalar, parts ...[]byte) {
	h := sha512.New()
	for _, part := range parts {
		h.Write(part)
	}
	_, _ = s.SetUniformBytes(h.Sum(make([]byte, 0, sha512.Size))) // fails only for another length
}
