package crypto

import (
	"crypto/ecdh"
	"crypto/fips140"
	"crypto/hpke"
	"crypto/mlkem"

	"github.com/sotto-relay/sotto/crypto/internal/curve"
)

// A Suite says with which key encapsulation a message is sealed. Both suites go
// on with HKDF-SHA256 and AES-256-GCM, in the base mode of HPKE (RFC 9180).
type Suite uint8

const (
	SuiteX25519 Suite = 2 // DHKEM(X25519, HKDF-SHA256)
	SuiteXWing  Suite = 3 // X-Wing: ML-KEM-768 with X25519
)

func (s Suite) privateKey(b []byte) (hpke.PrivateKey, error) {
	switch s {
	case SuiteX25519:
		key, err := NewX25519PrivateKey(b)
		if err != nil {
			return nil, err
		}
		return hpke.NewDHKEMPrivateKey(key.key())
	case SuiteXWing:
		key, err := hpke.MLKEM768X25519().NewPrivateKey(b)
		if err != nil {
			return nil, ErrMalformed
		}
		if isZero(b) {
			return nil, ErrWeakKey
		}
		return key, nil
	}
	return nil, ErrMalformed
}

// A KeyID tells the sealing keys of one identity apart: the first 8 bytes of the
// SHA-256 of the card that has them, or zero for the key derived from the
// identity, which is of [SuiteX25519].
type KeyID [8]byte

// keyName is what a SEALED payload says about the key it is sealed to.
type keyName struct {
	owner PublicKey
	suite Suite
	id    KeyID
}

// A SealKey is a public key to seal messages to.
type SealKey struct {
	keyName
	key hpke.PublicKey

	// The parts of key.
	x25519 [32]byte
	peer   *curve.Peer                // x25519 again, or nil
	mlkem  *mlkem.EncapsulationKey768 // nil with SuiteX25519
}

// NewSealKey returns the public key of that suite in a card of owner: 32 bytes for [SuiteX25519], 1216
// for [SuiteXWing]. The caller must have verified the card. An owner that [PublicKey.Check] refuses
// and an X25519 key that is not canonical are [ErrWeakKey]; an unknown suite, a zero id and a key that
// cannot be parsed are [ErrMalformed]. A low-order key is found by [Seal].
func NewSealKey(owner PublicKey, suite Suite, id KeyID, public []byte) (*SealKey, error) {
	if id == (KeyID{}) {
		return nil, ErrMalformed
	}
	return newSealKey(keyName{owner, suite, id}, public)
}

// SealKey returns the key derived from the identity k, for a recipient whose card is not known. The
// error is that of [PublicKey.Check].
func (k PublicKey) SealKey() (*SealKey, error) {
	x, err := k.X25519()
	if err != nil {
		return nil, err
	}
	return newSealKey(keyName{owner: k, suite: SuiteX25519}, x[:])
}

func newSealKey(name keyName, public []byte) (*SealKey, error) {
	if err := name.owner.Check(); err != nil {
		return nil, err
	}
	k := &SealKey{keyName: name}
	err := ErrMalformed
	switch {
	case name.suite == SuiteX25519 && len(public) == 32:
		err = k.setX25519(X25519Key(public))
	case name.suite == SuiteXWing && len(public) == mlkem.EncapsulationKeySize768+32:
		err = k.setXWing(public[:mlkem.EncapsulationKeySize768], public[mlkem.EncapsulationKeySize768:])
	}
	if err != nil {
		return nil, err
	}
	k.peer = curve.NewPeer(&k.x25519)
	return k, nil
}

func (k *SealKey) setX25519(key X25519Key) error {
	x, err := key.public()
	if err != nil {
		return err
	}
	k.x25519 = [32]byte(x.Bytes())
	k.key, err = hpke.NewDHKEMPublicKey(x)
	return err
}

func (k *SealKey) setXWing(mlkemKey, x25519Key []byte) (err error) {
	if k.mlkem, err = mlkem.NewEncapsulationKey768(mlkemKey); err != nil {
		return ErrMalformed
	}
	var x *ecdh.PublicKey
	// Like crypto/hpke, allow X25519 in FIPS 140-only mode as a part of this hybrid.
	fips140.WithoutEnforcement(func() { x, err = ecdh.X25519().NewPublicKey(x25519Key) })
	if err != nil {
		return ErrMalformed
	}
	k.x25519 = [32]byte(x25519Key)
	k.key, err = hpke.NewHybridPublicKey(k.mlkem, x)
	return err
}

// An OpenKey is the private half of a [SealKey]. Printing one shows no secret. It is safe for concurrent use.
type OpenKey struct {
	keyName
	hpke hidden[hpke.PrivateKey]

	letterKeyID KeyID             // letterKeyID names this key in letters that use a letter key.
	xwing       hidden[*xwingKey] // opens those; nil if the key opens none
}

func newOpenKey(name keyName, key hpke.PrivateKey) *OpenKey {
	return &OpenKey{keyName: name, hpke: hide(key)}
}

// takesLetterKey reports whether a payload with that name may have a letter key for k.
func (k *OpenKey) takesLetterKey(name keyName) bool {
	return k.xwing != nil && name == keyName{k.owner, k.suite, k.letterKeyID}
}

// NewOpenKey returns the private key that belongs to a key in a card of owner:
// the 32 bytes of an X25519 key, or the 32-byte seed of an X-Wing key. Zeros are
// [ErrWeakKey]; an unknown suite, a zero id and a wrong length are [ErrMalformed].
//
// id is the card's [Card.KeyID]. An X-Wing key with the card's [Card.LetterKeyID] opens what [LetterKeys] has sealed instead.
func NewOpenKey(owner PublicKey, suite Suite, id KeyID, private []byte) (*OpenKey, error) {
	if id == (KeyID{}) {
		return nil, ErrMalformed
	}
	name := keyName{owner, suite, id}
	if suite == SuiteXWing && !fips140.Enforced() {
		return newXWingOpenKey(name, private)
	}
	key, err := suite.privateKey(private)
	if err != nil {
		return nil, err
	}
	return newOpenKey(name, key), nil
}

func newXWingOpenKey(name keyName, seed []byte) (*OpenKey, error) {
	xwing, err := newXWingKey(seed)
	if err != nil {
		return nil, err
	}
	key, err := xwing.forHPKE()
	if err != nil {
		return nil, err
	}
	return &OpenKey{keyName: name, hpke: hide(key), letterKeyID: name.id, xwing: hide(xwing)}, nil
}

// OpenKey returns the private half of [PublicKey.SealKey].
func (id *Identity) OpenKey() (*OpenKey, error) {
	key, err := hpke.NewDHKEMPrivateKey(id.derived.key())
	if err != nil {
		return nil, err
	}
	return newOpenKey(keyName{owner: id.public, suite: SuiteX25519}, key), nil
}
