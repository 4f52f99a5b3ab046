package crypto

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/ecdh"
	"crypto/hkdf"
	"crypto/hpke"
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"sync"
)

// This file has HPKE's base mode (RFC 9180) with the exchange of package curve and the secrets of xwing.go, which cannot be
// plugged into crypto/hpke. That seals to the keys that package curve declines, and opens every message.
// In FIPS 140 mode it does everything.

const tagSize = 16

// encapsulatedSize returns the length of HPKE's encapsulated key.
func (s Suite) encapsulatedSize() int {
	if s == SuiteXWing {
		return xwingEncapsulationSize
	}
	return 32
}

// sealInPlace turns b into the result of hpke.Seal. b consists of room for the encapsulated key,
// the plaintext, and room for the tag.
func (k *SealKey) sealInPlace(b, info []byte) error {
	plaintext := b[k.suite.encapsulatedSize() : len(b)-tagSize]
	if k.peer == nil {
		encapsulated, sender, err := hpke.NewSender(k.key, hpke.HKDFSHA256(), hpke.AES256GCM(), info)
		if err != nil {
			return err
		}
		ciphertext, err := sender.Seal(nil, plaintext)
		copy(b[copy(b, encapsulated):], ciphertext)
		return err
	}
	encapsulate, schedule := k.encapsulateX25519, x25519Schedule
	if k.suite == SuiteXWing {
		encapsulate, schedule = k.encapsulateXWing, xwingSchedule
	}
	secret, encapsulation := encapsulate()
	copy(b, encapsulation)
	aead, nonce, err := schedule().derive(secret[:], info)
	if err != nil {
		return err
	}
	aead.Seal(plaintext[:0], nonce, plaintext, nil)
	return nil
}

// encapsulateX25519 is Encap of DHKEM (section 4.1).
func (k *SealKey) encapsulateX25519() (secret [32]byte, encapsulation []byte) {
	ephemeral, shared := k.peer.Exchange()
	kem := suiteID("KEM", k.key.KEM().ID())
	prk := kem.extract(nil, "eae_prk", shared)
	return [32]byte(kem.expand(prk, "shared_secret", slices.Concat(ephemeral, k.x25519[:]), 32)), ephemeral
}

// A keySchedule is that of section 5.1 for one suite, without a pre-shared key.
type keySchedule struct {
	kdf     labeledKDF
	pskHash []byte
}

var (
	x25519Schedule = sync.OnceValue(func() *keySchedule { return newKeySchedule(hpke.DHKEM(ecdh.X25519())) })
	xwingSchedule  = sync.OnceValue(func() *keySchedule { return newKeySchedule(hpke.MLKEM768X25519()) })
)

func newKeySchedule(kem hpke.KEM) *keySchedule {
	kdf := suiteID("HPKE", kem.ID(), hpke.HKDFSHA256().ID(), hpke.AES256GCM().ID())
	return &keySchedule{kdf: kdf, pskHash: kdf.extract(nil, "psk_id_hash", nil)}
}

// derive returns the cipher and the nonce for the first message of a context.
func (s *keySchedule) derive(sharedSecret, info []byte) (aead cipher.AEAD, nonce []byte, err error) {
	context := slices.Concat([]byte{0}, s.pskHash, s.kdf.extract(nil, "info_hash", info))
	secret := s.kdf.extract(sharedSecret, "secret", nil)
	block, err := aes.NewCipher(s.kdf.expand(secret, "key", context, 32))
	if err != nil {
		return nil, nil, err
	}
	aead, err = cipher.NewGCM(block)
	if err != nil {
		return nil, nil, err
	}
	return aead, s.kdf.expand(secret, "base_nonce", context, aead.NonceSize()), nil
}

// A labeledKDF is HKDF-SHA256 with the labels of section 4. Its value is their common prefix.
type labeledKDF []byte

func suiteID(name string, ids ...uint16) labeledKDF {
	b := append(append(make([]byte, 0, 32), "HPKE-v1"...), name...)
	for _, id := range ids {
		b = binary.BigEndian.AppendUint16(b, id)
	}
	return b
}

func (l labeledKDF) extract(salt []byte, label string, input []byte) []byte {
	return mustDerive(hkdf.Extract(sha256.New, slices.Concat([]byte(l), []byte(label), input), salt))
}

func (l labeledKDF) expand(key []byte, label string, info []byte, n int) []byte {
	return mustDerive(hkdf.Expand(sha256.New, key, string([]byte{0, byte(n)})+string(l)+label+string(info), n))
}

// mustDerive panics on the errors of package hkdf, which occur only in FIPS 140 mode and for
// outputs of several kilobytes.
func mustDerive(key []byte, err error) []byte {
	if err != nil {
		panic("crypto: " + err.Error())
	}
	return key
}
