package ws

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"encoding/binary"
)

// maskKeys generates the mask keys of a client's messages. They must be unpredictable, even given
// earlier ones (RFC 6455, section 5.3), yet repeatable, because a message may be written in parts.
// So each is its message's number encrypted with a random key.
type maskKeys struct {
	cipher cipher.Block
	block  [aes.BlockSize]byte // here, so that it is not allocated for each key
}

func newMaskKeys() *maskKeys {
	var secret [16]byte
	_, _ = rand.Read(secret[:])      // never fails
	c, _ := aes.NewCipher(secret[:]) // fails only for other sizes
	return &maskKeys{cipher: c}
}

// key returns the key of a message. On a server, k is nil and there is none.
func (k *maskKeys) key(number uint64) (key [4]byte) {
	if k == nil {
		return key
	}
	k.block = [aes.BlockSize]byte{}
	binary.LittleEndian.PutUint64(k.block[:], number)
	k.cipher.Encrypt(k.block[:], k.block[:])
	return [4]byte(k.block[:])
}

// randomKey returns the mask key of a control frame.
func randomKey(masked bool) (key [4]byte) {
	if masked {
		_, _ = rand.Read(key[:])
	}
	return key
}
