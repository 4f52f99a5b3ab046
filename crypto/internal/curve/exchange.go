package curve

import (
	"crypto/fips140"
	"crypto/rand"

	"filippo.io/edwards25519"
	"filippo.io/edwards25519/field"
)

// recipients has the tables of X25519 keys.
var recipients = newCache(exchangeTable)

// Exchange generates an X25519 key for one exchange with peer, and returns its public half and
// the shared secret. If peer has no table, ok is false and the caller must use crypto/ecdh.
// Keys of small order and keys on the twist never have one.
func Exchange(peer *[32]byte) (public, shared []byte, ok bool) {
	if fips140.Enabled() {
		return nil, nil, false
	}
	recipients.count(peer)
	t := recipients.get(peer)
	if t == nil {
		return nil, nil, false
	}
	var private [32]byte
	_, _ = rand.Read(private[:]) // never fails
	public, shared = exchange(&private, t)
	return public, shared, true
}

// exchangeTable returns the table of the Edwards point that corresponds to an X25519 key (RFC 7748,
// section 4.1), without its component of small order. X25519 removes that component by using a
// multiple of 8 as the scalar, which a scalar that is reduced modulo the group order no longer is.
func exchangeTable(key *[32]byte) *table {
	var u, y field.Element
	_, _ = u.SetBytes(key[:]) // fails only for another length
	y.Invert(y.Add(&u, &one))
	y.Multiply(&y, u.Subtract(&u, &one))
	p, err := new(edwards25519.Point).SetBytes(y.Bytes()) // either sign gives the same secrets
	if err != nil || hasSmallOrder(p) {
		return nil
	}
	eighth, _ := edwards25519.NewScalar().SetCanonicalBytes((&[32]byte{8})[:])
	eighth.Invert(eighth)
	return newTable(p.ScalarMult(eighth, p.MultByCofactor(p)), secretWidth)
}

// exchange computes X25519 of private with the base point and with the key of t, in constant time.
// Neither product is the identity, because no clamped scalar is a multiple of the group order.
func exchange(private *[32]byte, t *table) (public, shared []byte) {
	var s edwards25519.Scalar
	_, _ = s.SetBytesWithClamping(private[:]) // fails only for another length
	v := emptySum()
	t.addSecret(&v, &s)
	_, y, z, _ := new(edwards25519.Point).ScalarBaseMult(&s).ExtendedCoordinates()

	// Each result is u = (Z+Y)/(Z-Y). The two divisions share an inversion.
	var u1, u2, d1, d2, inverse field.Element
	inverse.Invert(inverse.Multiply(d1.Subtract(z, y), d2.Subtract(&v.z, &v.y)))
	u1.Multiply(u1.Add(z, y), d2.Multiply(&d2, &inverse))
	u2.Multiply(u2.Add(&v.z, &v.y), d1.Multiply(&d1, &inverse))
	return u1.Bytes(), u2.Bytes()
}
