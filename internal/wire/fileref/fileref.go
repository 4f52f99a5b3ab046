// Package fileref encodes the references of stored files (spec files.md, "References and links"), and
// derives a file's id from its token.
package fileref

import (
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"slices"

	"github.com/sotto-relay/sotto/internal/pasted"
	"github.com/sotto-relay/sotto/internal/wire/fileframe"
	"github.com/sotto-relay/sotto/internal/wire/label"
)

// IDOf returns the id of the file that a token writes and erases.
func IDOf(token [16]byte) fileframe.ID {
	sum := sha256.Sum256(append([]byte(label.FileID), token[:]...))
	return fileframe.ID(sum[:])
}

// A Ref is a reference.
type Ref struct {
	Relay         [32]byte
	ID            fileframe.ID
	Token         [16]byte // zero unless the reader may erase the file
	Key, Hash     [32]byte
	Size, Expires int64
}

const (
	kindID    = 1
	kindToken = 2
	size      = 1 + 32 + 16 + 32 + 32 + 8 + 8 + 4
)

var encoding = base64.RawURLEncoding.Strict()

// The errors of Parse, beside those of package pasted. They do not quote the text, which may contain a key.
var (
	ErrInvalid = errors.New("the link or reference is incomplete or damaged; copy all of it again")
	ErrVersion = errors.New("the link or reference is of a newer format; upgrade sotto")
)

// Encode returns the text of r, which has its token unless that is zero.
func (r *Ref) Encode() string {
	kind, file := byte(kindID), r.ID[:]
	if r.Token != [16]byte{} {
		kind, file = kindToken, r.Token[:]
	}
	b := slices.Concat([]byte{kind}, r.Relay[:], file, r.Key[:], r.Hash[:])
	b = binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, uint64(r.Size)), uint64(r.Expires))
	return encoding.EncodeToString(binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(b)))
}

// Parse decodes the reference or link in pasted text.
func Parse(text string) (Ref, error) {
	link, err := pasted.Find(text, pasted.File)
	if err == pasted.ErrNoLink || err == pasted.ErrDamaged {
		return Ref{}, ErrInvalid
	}
	if err != nil {
		return Ref{}, err
	}
	b, _ := encoding.DecodeString(link.Value) // Find has verified it
	if b[0] > kindToken {
		return Ref{}, ErrVersion
	}
	if b[0] == 0 || len(b) != size {
		return Ref{}, ErrInvalid
	}
	r := Ref{
		Relay: [32]byte(b[1:]), ID: fileframe.ID(b[33:]), Key: [32]byte(b[49:]), Hash: [32]byte(b[81:]),
		Size: int64(binary.BigEndian.Uint64(b[113:])), Expires: int64(binary.BigEndian.Uint64(b[121:])),
	}
	if b[0] == kindToken {
		r.Token, r.ID = r.ID, IDOf(r.ID)
	}
	if uint64(r.Size|r.Expires) > fileframe.MaxSize || b[0] == kindToken && r.Token == [16]byte{} {
		return Ref{}, ErrInvalid
	}
	return r, nil
}
