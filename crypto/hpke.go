package crypto

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/hpke"
	"crypto/sha256"
	"crypto/sha3"
	"encoding/binary"
	"slices"
)

// This file has the sender's half of HPKE's base mode (RFC 9180) with the exchange of package
// curve, which cannot be plugged into crypto/hpke. That seals to the keys that package curve declines,
// and opens all messages.

const (
	tagSize    = 16
	xwingLabel = `\.//^\`
)

// encapsulatedSize returns the length of HPKE's encapsulated key.
func (s Suite) encapsulatedSize() int {
	if s == SuiteXWing {
		return 1120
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
	secret, encapsulated := k.encapsulate()
	copy(b, encapsulated)

	// The key schedule of section 5.1, without a pre-shared key.
	suite := suiteID("HPKE", k.key.KEM().ID(), hpke.HKDFSHA256().ID(), hpke.AES256GCM().ID())
	context := slices.Concat([]byte{0}, suite.extract(nil, "psk_id_hash", nil), suite.extract(nil, "info_hash", info))
	secret = suite.extract(secret, "secret", nil)
	block, err := aes.NewCipher(suite.expand(secret, "key", context, 32))
	if err != nil {
		return err
	}
	aead, err := cipher.NewGCM(block)
	if err != nil {
		return err
	}
	aead.Seal(plaintext[:0], suite.expand(secret, "base_nonce", context, aead.NonceSize()), plaintext, nil)
	return nil
}

// encapsulate is Encap of DHKEM (section 4.1) or of X-Wing.
func (k *SealKey) encapsulate() (secret, encapsulated []byte) {
	ephemeral, shared := k.peer.Exchange()
	if k.suite == SuiteXWing {
		secret, encapsulated = k.mlkem.Encapsulate()
		sum := sha3.Sum256(slices.Concat(secret, shared, ephemeral, k.x25519[:], []byte(xwingLabel)))
		return sum[:], append(encapsulated, ephemeral...)
	}
	kem := suiteID("KEM", k.key.KEM().ID())
	secret = kem.expand(kem.extract(nil, "eae_prk", shared), "shared_secret", slices.Concat(ephemeral, k.x25519[:]), 32)
	return secret, ephemeral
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
