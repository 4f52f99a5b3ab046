package curve

import (
	"crypto/fips140"
	"crypto/rand"

	"filippo.io/edwards25519"
	"filippo.io/edwards25519/field"
)

// A Peer is an X25519 public key that is prepared for exchanges with ephemeral keys. Those are faster
// than with crypto/ecdh, which uses no precomputation to derive the ephemeral public key.
type Peer struct {
	times8 edwards25519.Point // the key on the Edwards curve, multiplied by the cofactor
}

// NewPeer returns nil if the caller must use crypto/ecdh: for keys of small order, for keys on the twist,
// and in FIPS 140 mode.
func NewPeer(key *[32]byte) *Peer {
	if fips140.Enabled() {
		return nil
	}
	// y = (u-1)/(u+1), by RFC 7748, section 4.1. Either sign of x gives the same secrets.
	var u, y field.Element
	one := new(field.Element).One()
	_, _ = u.SetBytes(key[:]) // fails only for another length
	y.Invert(y.Add(&u, one))
	y.Multiply(&y, u.Subtract(&u, one))
	p, err := new(edwards25519.Point).SetBytes(y.Bytes())
	if err != nil || hasSmallOrder(p) {
		return nil
	}
	return &Peer{*p.MultByCofactor(p)}
}

// Exchange generates an X25519 key for one exchange, and returns its public half and the shared secret.
func (p *Peer) Exchange() (public, shared []byte) {
	var private [32]byte
	_, _ = rand.Read(private[:]) // never fails
	return p.exchange(&private)
}

// eighth is the inverse of the cofactor modulo the group order.
var eighth = func() *edwards25519.Scalar {
	s, _ := edwards25519.NewScalar().SetCanonicalBytes((&[32]byte{8})[:])
	return s.Invert(s)
}()

// exchange computes X25519 of private with the base point and with the peer's key, in constant time.
// X25519 cancels any component of small order in the key, because its scalars are multiples of 8. A
// Scalar is reduced and no longer is, so the factor 8 is moved to the point.
func (p *Peer) exchange(private *[32]byte) (public, shared []byte) {
	var s edwards25519.Scalar
	var product edwards25519.Point
	_, _ = s.SetBytesWithClamping(private[:]) // fails only for another length
	public = product.ScalarBaseMult(&s).BytesMontgomery()
	return public, product.ScalarMult(s.Multiply(&s, eighth), &p.times8).BytesMontgomery()
}
