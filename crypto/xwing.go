package crypto

import (
	"crypto/cipher"
	"crypto/ecdh"
	"crypto/hpke"
	"crypto/mlkem"
	"crypto/sha3"
	"slices"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/internal/ttlcache"
)

// This file composes X-Wing (draft-connolly-cfrg-xwing-kem) from its two halves, because crypto/hpke hides the shared secret,
// from which letter keys are derived.

const (
	xwingLabel             = `\.//^\`
	xwingEncapsulationSize = mlkem.CiphertextSize768 + 32

	// maxKeysOfARecipient is how many letter keys a private key remembers.
	maxKeysOfARecipient = 1024
)

func combineXWing(mlkemSecret, x25519Secret, ephemeral, recipient []byte) [32]byte {
	return sha3.Sum256(slices.Concat(mlkemSecret, x25519Secret, ephemeral, recipient, []byte(xwingLabel)))
}

func (k *SealKey) encapsulateXWing() (secret [32]byte, encapsulation []byte) {
	ephemeral, x25519Secret := k.peer.Exchange()
	mlkemSecret, ciphertext := k.mlkem.Encapsulate()
	return combineXWing(mlkemSecret, x25519Secret, ephemeral, k.x25519[:]), append(ciphertext, ephemeral...)
}

// An xwingKey is a private key with the letter keys that it has derived. Those reveal no more than the key does, and go with it.
// It is safe for concurrent use.
type xwingKey struct {
	mlkem  *mlkem.DecapsulationKey768
	x25519 *ecdh.PrivateKey

	mu sync.Mutex
	// letterKeys is keyed by the hash of the sender and the payload before the nonce.
	letterKeys *ttlcache.Cache[[32]byte, cipher.AEAD]
}

func newXWingKey(seed []byte) (k *xwingKey, err error) {
	switch {
	case len(seed) != 32:
		return nil, ErrMalformed
	case isZero(seed):
		return nil, ErrWeakKey
	}
	expanded := sha3.SumSHAKE256(seed, mlkem.SeedSize+32)
	k = &xwingKey{letterKeys: ttlcache.New[[32]byte, cipher.AEAD](maxKeysOfARecipient)}
	k.mlkem, err = mlkem.NewDecapsulationKey768(expanded[:mlkem.SeedSize])
	if err != nil {
		return nil, err
	}
	k.x25519, err = ecdh.X25519().NewPrivateKey(expanded[mlkem.SeedSize:])
	return k, err
}

// forHPKE returns the same key for crypto/hpke.
func (k *xwingKey) forHPKE() (hpke.PrivateKey, error) {
	return hpke.NewHybridPrivateKey(k.mlkem, k.x25519)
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

func (k *xwingKey) recall(name [32]byte) (aead cipher.AEAD, ok bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.letterKeys.Use(name, time.Time{})
}

func (k *xwingKey) remember(name [32]byte, aead cipher.AEAD) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.letterKeys.Put(name, aead, time.Time{})
}
