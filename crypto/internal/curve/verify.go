package curve

import (
	"bytes"
	"crypto/ed25519"
	"crypto/fips140"
	"crypto/sha512"
	"errors"
	"slices"
	"sync"

	"filippo.io/edwards25519"
)

// The errors of Verify.
var (
	ErrKey       = errors.New("curve: invalid public key")
	ErrSignature = errors.New("curve: invalid signature")
)

// A key gets a table after so many valid signatures. Building a small table takes as long as verifying about 2.5 signatures without
// one, and a large one about twenty. So keys that are chosen to waste tables add an eighth at most.
const (
	usesPerSmallTable = 24
	usesPerLargeTable = 184
)

// The busiest signers have large tables, and the next ones small tables. Each cache takes up to 10 MiB.
var (
	busiestSigners = newCache(16, usesPerLargeTable, func(key *[32]byte) *table { return signerTable(key, large) })
	otherSigners   = newCache(128, usesPerSmallTable, func(key *[32]byte) *table { return signerTable(key, small) })
)

// signerTable returns the table of the negative of an Ed25519 key.
func signerTable(key *[32]byte, width int) *table {
	var p edwards25519.Point
	if !SetPoint(&p, key) {
		return nil
	}
	return newTable(p.Negate(&p), width)
}

func findSigner(key *[32]byte) *table {
	if t := busiestSigners.get(key); t != nil {
		return t
	}
	return otherSigners.get(key)
}

var baseTable = sync.OnceValue(func() *table { return newTable(edwards25519.NewGeneratorPoint(), large) })

// Verify checks an Ed25519 signature over the concatenation of prefix and msg. It accepts what
// crypto/ed25519 accepts, provided that SetPoint accepts both the key and the signature's R.
func Verify(key *[32]byte, prefix, msg []byte, sig *[64]byte) error {
	var a, r edwards25519.Point
	minusA := findSigner(key)
	if minusA == nil && !SetPoint(&a, key) {
		return ErrKey
	}
	if fips140.Enabled() {
		if !SetPoint(&r, (*[32]byte)(sig[:32])) || !ed25519.Verify(key[:], slices.Concat(prefix, msg), sig[:]) {
			return ErrSignature
		}
		return nil
	}

	var s, k edwards25519.Scalar
	if _, err := s.SetCanonicalBytes(sig[32:]); err != nil {
		return ErrSignature
	}
	h := sha512.New()
	h.Write(sig[:32])
	h.Write(key[:])
	h.Write(prefix)
	h.Write(msg)
	_, _ = k.SetUniformBytes(h.Sum(make([]byte, 0, sha512.Size))) // fails only for another length

	// R must be s*B - k*A (RFC 8032, section 5.1.7). Comparing encodings also shows that R is a
	// point and is canonically encoded, so it need not be decoded.
	if minusA == nil {
		r.VarTimeDoubleScalarBaseMult(&k, a.Negate(&a), &s)
	} else {
		r.Set(edwards25519.NewIdentityPoint())
		baseTable().addProduct(&r, &s)
		minusA.addProduct(&r, &k)
	}
	if !bytes.Equal(r.Bytes(), sig[:32]) || hasSmallOrder(&r) {
		return ErrSignature
	}
	busiestSigners.count(key)
	if minusA == nil || minusA.width == small {
		otherSigners.count(key)
	}
	return nil
}

// IsValid reports whether SetPoint accepts key.
func IsValid(key *[32]byte) bool {
	return findSigner(key) != nil || SetPoint(new(edwards25519.Point), key)
}

// SetPoint decodes b into p and reports whether b is the canonical encoding of a
// point that does not have a small order.
//
// Of the encodings that decode, those with y >= p are not canonical, and neither
// are those of x = 0 with the sign bit set; the latter are points of small order.
func SetPoint(p *edwards25519.Point, b *[32]byte) bool {
	if !IsReduced(b) {
		return false
	}
	_, err := p.SetBytes(b[:])
	return err == nil && !hasSmallOrder(p)
}

func hasSmallOrder(p *edwards25519.Point) bool {
	return new(edwards25519.Point).MultByCofactor(p).Equal(edwards25519.NewIdentityPoint()) == 1
}

// IsReduced reports whether the little-endian number in the low 255 bits of b is
// below the prime 2^255-19. It is for public values only.
func IsReduced(b *[32]byte) bool {
	if b[31]&0x7f != 0x7f || b[0] < 0xed {
		return true
	}
	for _, c := range b[1:31] {
		if c != 0xff {
			return true
		}
	}
	return false
}
