package pushwire

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/ecdh"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"crypto/sha512"
	"encoding/binary"
	"errors"
	"slices"
)

// The sizes of a body (RFC 8291, with the content coding of RFC 8188), which has one record.
const (
	AuthSize     = 16
	BodySize     = 2560 // Firefox on Android refuses much more
	MaxPlaintext = BodySize - headerSize - 1 - tagSize

	saltSize   = 16
	pointSize  = 65
	headerSize = saltSize + 4 + 1 + pointSize
	tagSize    = 16
	recordSize = 4096
	lastRecord = 2 // the delimiter before the padding
)

// ErrBody means that a body cannot be decrypted.
var ErrBody = errors.New("the push is damaged, or was encrypted for another subscription")

// DeriveKeys returns a P-256 key and an authentication secret. An identity's signature of a label is a
// secret that only its holder can compute, and is always the same.
func DeriveKeys(signature [64]byte) (key *ecdh.PrivateKey, auth []byte) {
	for seed := sha512.Sum512(signature[:]); ; seed = sha512.Sum512(seed[:]) {
		if key, err := ecdh.P256().NewPrivateKey(seed[:32]); err == nil { // one in 2³² is no valid scalar
			return key, seed[32:][:AuthSize]
		}
	}
}

// Encrypt returns a body of BodySize for a plaintext of at most MaxPlaintext.
func Encrypt(receiver *ecdh.PublicKey, auth, plaintext []byte) ([]byte, error) {
	sender, err := ecdh.P256().GenerateKey(rand.Reader)
	if err != nil {
		return nil, err
	}
	salt := make([]byte, saltSize)
	rand.Read(salt)
	return encrypt(sender, salt, receiver, auth, plaintext, MaxPlaintext-len(plaintext))
}

func encrypt(sender *ecdh.PrivateKey, salt []byte, receiver *ecdh.PublicKey, auth, plaintext []byte, padding int) ([]byte, error) {
	shared, err := sender.ECDH(receiver)
	if err != nil {
		return nil, err
	}
	aead, nonce := recordKey(shared, auth, salt, receiver, sender.PublicKey())
	header := slices.Concat(salt, binary.BigEndian.AppendUint32(nil, recordSize), []byte{pointSize}, sender.PublicKey().Bytes())
	return aead.Seal(header, nonce, slices.Concat(plaintext, []byte{lastRecord}, make([]byte, padding)), nil), nil
}

// Decrypt returns the plaintext of a body, or ErrBody.
func Decrypt(receiver *ecdh.PrivateKey, auth, body []byte) ([]byte, error) {
	if len(body) < headerSize || body[headerSize-pointSize-1] != pointSize {
		return nil, ErrBody
	}
	sender, err := ecdh.P256().NewPublicKey(body[headerSize-pointSize : headerSize])
	if err != nil {
		return nil, ErrBody
	}
	shared, err := receiver.ECDH(sender)
	if err != nil {
		return nil, ErrBody
	}
	aead, nonce := recordKey(shared, auth, body[:saltSize], receiver.PublicKey(), sender)
	padded, err := aead.Open(nil, nonce, body[headerSize:], nil)
	plaintext, isLast := bytes.CutSuffix(bytes.TrimRight(padded, "\x00"), []byte{lastRecord})
	if err != nil || !isLast {
		return nil, ErrBody
	}
	return plaintext, nil
}

// recordKey cannot fail, since all lengths are fixed.
func recordKey(shared, auth, salt []byte, receiver, sender *ecdh.PublicKey) (cipher.AEAD, []byte) {
	secret, _ := hkdf.Key(sha256.New, shared, auth, "WebPush: info\x00"+string(receiver.Bytes())+string(sender.Bytes()), 32)
	key, _ := hkdf.Key(sha256.New, secret, salt, "Content-Encoding: aes128gcm\x00", 16)
	nonce, _ := hkdf.Key(sha256.New, secret, salt, "Content-Encoding: nonce\x00", 12)
	block, _ := aes.NewCipher(key)
	aead, _ := cipher.NewGCM(block)
	return aead, nonce
}
