package crypto

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"slices"

	"github.com/sotto-relay/sotto/internal/wire/label"
)

// A payload with a letter key (spec native.md, "Letter keys") has the head of suite 3, but with the card's letter key id.
// X-Wing's encapsulation (1120) and a nonce (12) follow, and then the padded content and a receipt token (16) under AES-256-GCM.
const (
	letterKeyHead   = sealedHead + xwingEncapsulationSize // is the same in all letters with one key
	letterNonceSize = 12
)

// A ReceiptToken is a secret in a letter, which its recipient returns to show that it has read the letter. Only the
// sender can check it. The zero value stands for none.
type ReceiptToken [16]byte

// A letterKey encrypts letters from one sender to one card. It is immutable.
type letterKey struct {
	head     [letterKeyHead]byte
	aead     cipher.AEAD
	nonceKey []byte
}

// newLetterKey runs a key exchange with a card whose X-Wing key has a peer.
func newLetterKey(sender PublicKey, to *Card) *letterKey {
	secret, encapsulation := to.xwing.encapsulateXWing()
	k := new(letterKey)
	copy(k.head[:], slices.Concat(to.identity[:], []byte{byte(SuiteXWing)}, to.letterKeyID[:], encapsulation))
	k.aead, k.nonceKey = deriveLetterKey(secret, sender, k.head[:])
	return k
}

// deriveLetterKey returns the cipher and the key for nonces of the payloads that begin with head.
func deriveLetterKey(secret [32]byte, sender PublicKey, head []byte) (aead cipher.AEAD, nonceKey []byte) {
	keys := derive(secret[:], label.LetterKey, slices.Concat(sender[:], head[:sealedHead]), 64)
	block, err := aes.NewCipher(keys[:32])
	if err == nil {
		aead, err = cipher.NewGCM(block)
	}
	if err != nil {
		panic(err) // only in FIPS 140-only mode, which has no letter keys
	}
	return aead, keys[32:]
}

// seal is like Seal, with the token after the content.
func (k *letterKey) seal(from *Identity, id [16]byte, c Content, token ReceiptToken) (payload []byte, sig [64]byte, err error) {
	const start = framePrefixSize + letterKeyHead + letterNonceSize
	b, err := pad(c, start, len(token)+tagSize)
	if err != nil {
		return nil, sig, err
	}
	nonce := k.newNonce(id)
	head := append(appendFramePrefix(b[:0], typeSealed, id), k.head[:]...)
	copy(b[len(head):], nonce)
	plaintext := b[start : len(b)-tagSize]
	copy(plaintext[len(plaintext)-len(token):], token[:])
	k.aead.Seal(plaintext[:0], nonce, plaintext, id[:])
	return b[framePrefixSize:], from.Sign(b), nil
}

// newNonce returns a nonce that two copies of a process repeat only if their random bytes and the id both do.
func (k *letterKey) newNonce(id [16]byte) []byte {
	var input [32]byte
	_, _ = rand.Read(input[:16]) // never fails
	copy(input[16:], id[:])
	mac := hmac.New(sha256.New, k.nonceKey)
	mac.Write(input[:])
	return mac.Sum(nil)[:letterNonceSize]
}

// openWithLetterKey returns the padded content and the token in a payload. Remembered keys never change the result.
func (k *xwingKey) openWithLetterKey(
	sender PublicKey, id [16]byte, payload []byte,
) (padded []byte, token ReceiptToken, err error) {
	if len(payload) < letterKeyHead+letterNonceSize+len(token)+tagSize {
		return nil, token, ErrOpen
	}
	head, nonce := payload[:letterKeyHead], payload[letterKeyHead:][:letterNonceSize]
	h := sha256.New()
	h.Write(sender[:])
	h.Write(head)
	name := [32]byte(h.Sum(nil))

	aead, known := k.recall(name)
	if !known {
		secret, err := k.decapsulate(head[sealedHead:])
		if err != nil {
			return nil, token, err
		}
		aead, _ = deriveLetterKey(secret, sender, head)
	}
	plaintext, err := aead.Open(nil, nonce, payload[letterKeyHead+letterNonceSize:], id[:])
	if err != nil {
		return nil, token, err
	}
	if !known { // Remember the key only after it has opened the letter, since a wrong key decapsulates too.
		k.remember(name, aead)
	}
	end := len(plaintext) - len(token)
	return plaintext[:end], ReceiptToken(plaintext[end:]), nil
}
