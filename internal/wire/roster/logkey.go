package roster

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/label"
)

// A LogKey encrypts the log entries of one epoch. It is secret.
type LogKey [32]byte

// DeriveLogKey returns the log key of a group key's epoch.
func DeriveLogKey(k *crypto.GroupKey) LogKey {
	b := k.Content().Data // group id ‖ epoch ‖ secret
	name, secret := b[:len(b)-32], b[len(b)-32:]
	key, err := hkdf.Key(sha256.New, secret, nil, label.LogKey+string(name), len(LogKey{}))
	if err != nil {
		panic(err) // only for an invalid length
	}
	return LogKey(key)
}

// AEAD returns AES-256-GCM that puts a random nonce before the ciphertext.
func (k LogKey) AEAD() cipher.AEAD {
	block, err := aes.NewCipher(k[:])
	if err != nil {
		panic(err) // only for an invalid length
	}
	aead, err := cipher.NewGCMWithRandomNonce(block)
	if err != nil {
		panic(err) // only for a cipher other than AES
	}
	return aead
}
