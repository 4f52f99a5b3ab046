package crypto

import (
	"crypto/ecdh"
	"crypto/mlkem"
	"crypto/sha256"
	"crypto/sha3"
	"slices"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/internal/encapsulation"
	"github.com/sotto-relay/sotto/internal/ttlcache"
)

// This file composes X-Wing (draft-connolly-cfrg-xwing-kem) from its two halves, because crypto/hpke hides the shared secret,
// and several letters can have the same one (spec native.md, "Shared encapsulations").

const (
	xwingLabel = `\.//^\`

	// maxSecrets is how many shared secrets a private key remembers.
	maxSecrets = 1024
)

func init() {
	encapsulation.Bind = func(sealKey any, c *encapsulation.Cache) any {
		bound := *sealKey.(*SealKey)
		bound.shared = c
		return &bound
	}
}

func combineXWing(mlkemSecret, x25519Secret, ephemeral, recipient []byte) [32]byte {
	return sha3.Sum256(slices.Concat(mlkemSecret, x25519Secret, ephemeral, recipient, []byte(xwingLabel)))
}

func (k *SealKey) encapsulateXWing() encapsulation.Encapsulation {
	ephemeral, x25519Secret := k.peer.Exchange()
	mlkemSecret, ciphertext := k.mlkem.Encapsulate()
	return encapsulation.Encapsulation{
		Secret: combineXWing(mlkemSecret, x25519Secret, ephemeral, k.x25519[:]),
		Bytes:  append(ciphertext, ephemeral...),
	}
}

// An xwingKey is a private key with the secrets that it has decapsulated. Those reveal no more than the key does, and go with it.
// It is safe for concurrent use.
type xwingKey struct {
	mlkem  *mlkem.DecapsulationKey768
	x25519 *ecdh.PrivateKey

	mu      sync.Mutex
	secrets *ttlcache.Cache[[32]byte, [32]byte] // by the hash of the sender and the whole encapsulation
}

func newXWingKey(seed []byte) (k *xwingKey, err error) {
	switch {
	case len(seed) != 32:
		return nil, ErrMalformed
	case isZero(seed):
		return nil, ErrWeakKey
	}
	expanded := sha3.SumSHAKE256(seed, mlkem.SeedSize+32)
	k = &xwingKey{secrets: ttlcache.New[[32]byte, [32]byte](maxSecrets)}
	k.mlkem, err = mlkem.NewDecapsulationKey768(expanded[:mlkem.SeedSize])
	if err != nil {
		return nil, err
	}
	k.x25519, err = ecdh.X25519().NewPrivateKey(expanded[mlkem.SeedSize:])
	return k, err
}

// open has the result of hpke.Open, whatever the key remembers.
func (k *xwingKey) open(sender PublicKey, info, sealed []byte) ([]byte, error) {
	size := SuiteXWing.encapsulatedSize()
	if len(sealed) < size {
		return nil, ErrOpen
	}
	h := sha256.New()
	h.Write(sender[:])
	h.Write(sealed[:size])
	var name [32]byte
	h.Sum(name[:0])

	secret, known := k.recall(name)
	if !known {
		var err error
		secret, err = k.decapsulate(sealed[:size])
		if err != nil {
			return nil, err
		}
	}
	aead, nonce, err := xwingSchedule().derive(secret[:], info)
	if err != nil {
		return nil, err
	}
	plaintext, err := aead.Open(nil, nonce, sealed[size:], nil)
	if err == nil && !known { // a wrong key decapsulates too
		k.remember(name, secret)
	}
	return plaintext, err
}

func (k *xwingKey) decapsulate(encapsulated []byte) (secret [32]byte, err error) {
	ciphertext, ephemeral := encapsulated[:mlkem.CiphertextSize768], encapsulated[mlkem.CiphertextSize768:]
	mlkemSecret, err := k.mlkem.Decapsulate(ciphertext)
	if err != nil {
		return secret, err
	}
	peer, err := ecdh.X25519().NewPublicKey(ephemeral)
	if err != nil {
		return secret, err
	}
	x25519Secret, err := k.x25519.ECDH(peer)
	if err != nil {
		return secret, err
	}
	return combineXWing(mlkemSecret, x25519Secret, ephemeral, k.x25519.PublicKey().Bytes()), nil
}

func (k *xwingKey) recall(name [32]byte) (secret [32]byte, ok bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.secrets.Use(name, time.Time{})
}

func (k *xwingKey) remember(name, secret [32]byte) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.secrets.Put(name, secret, time.Time{})
}
