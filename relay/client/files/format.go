package files

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"strings"
	"unicode/utf8"

	"github.com/sotto-relay/sotto/internal/wire/fileframe"
	"github.com/sotto-relay/sotto/internal/wire/label"
)

// This file implements spec files.md, "Format".

const maxName, maxType = 765, 255

func encodeHeader(name, mediaType string) ([]byte, error) {
	if len(name) > maxName || len(mediaType) > maxType || !utf8.ValidString(name) || !utf8.ValidString(mediaType) {
		return nil, fmt.Errorf("files: the name and the type must be UTF-8, of at most %d and %d bytes", maxName, maxType)
	}
	b := append(binary.BigEndian.AppendUint16(make([]byte, 0, fileframe.HeaderSize), uint16(len(name))), name...)
	return append(append(b, byte(len(mediaType))), mediaType...)[:fileframe.HeaderSize], nil
}

func decodeHeader(header *[fileframe.HeaderSize]byte) (name, mediaType string, err error) {
	n := int(binary.BigEndian.Uint16(header[:]))
	if n > maxName {
		return "", "", ErrDamaged
	}
	text := func(b []byte) string { return strings.ToValidUTF8(string(b), "\uFFFD") }
	return text(header[2:][:n]), text(header[3+n:][:header[2+n]]), nil
}

func newAEAD(key [32]byte) cipher.AEAD {
	block, _ := aes.NewCipher(key[:]) // neither fails for these sizes
	aead, _ := cipher.NewGCM(block)
	return aead
}

func nonce(chunk int64, last bool) []byte {
	n := make([]byte, 12)
	binary.BigEndian.PutUint64(n[3:], uint64(chunk))
	if last {
		n[11] = 1
	}
	return n
}

// A digest is the hash of one chunk's plaintext, or that of a file up to some chunk.
type digest = [sha256.Size]byte

var initialHash = sha256.Sum256([]byte(label.FileHash))

func extendHash(hash digest, chunks ...digest) digest {
	for _, chunk := range chunks {
		hash = sha256.Sum256(append(hash[:], chunk[:]...))
	}
	return hash
}
