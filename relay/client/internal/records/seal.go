package records

import (
	"crypto/rand"
	"encoding/binary"
	"errors"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire"
	"github.com/sotto-relay/sotto/internal/wire/recordwire"
)

// MaxData is the most bytes of a record. Its name has at most 255.
const MaxData = 40_000

// The plaintext of a record is 01 ‖ length u8 ‖ name ‖ length u32 ‖ data ‖ zeros.
const (
	format       = 1
	framingSize  = 1 + 1 + 4
	minPlaintext = 256
	sealOverhead = 12 + 16 // the nonce and the tag
)

var errFormat = errors.New("client: a record of this identity was written by a newer version of sotto; update this program")

// A record is one version of a record. It is immutable.
type record struct {
	id      recordwire.ID
	version recordwire.Version
	name    string
	data    []byte // nil if the record has been deleted
	sealed  []byte
}

// time returns the first half of the version, which orders the versions of a record. r may be nil.
func (r *record) time() uint64 {
	if r == nil {
		return 0
	}
	return binary.BigEndian.Uint64(r.version[:])
}

// content returns the data. r may be nil.
func (r *record) content() []byte {
	if r == nil {
		return nil
	}
	return r.data
}

// A sealer encrypts and decrypts the records of one identity.
type sealer struct {
	identity *crypto.Identity
	vault    *crypto.Vault
	now      func() time.Time
}

// seal returns a record whose time is later than after.
func (s sealer) seal(name string, data []byte, after uint64) *record {
	r := &record{id: s.identity.RecordID(name), name: name}
	if len(data) > 0 {
		r.data = append([]byte(nil), data...)
	}
	binary.BigEndian.PutUint64(r.version[:], max(after+1, uint64(max(0, s.now().UnixMilli()))))
	_, _ = rand.Read(r.version[8:]) // never fails
	r.sealed = s.vault.Seal(place(r.id, r.version), encodePlaintext(name, data))
	return r
}

// open fails with crypto.ErrOpen or errFormat.
func (s sealer) open(id recordwire.ID, v recordwire.Version, sealed []byte) (*record, error) {
	plaintext, err := s.vault.Open(place(id, v), sealed)
	if err != nil {
		return nil, err
	}
	name, data, err := decodePlaintext(plaintext)
	if err != nil {
		return nil, err
	}
	return &record{id: id, version: v, name: name, data: data, sealed: sealed}, nil
}

func place(id recordwire.ID, v recordwire.Version) string { return string(id[:]) + string(v[:]) }

func encodePlaintext(name string, data []byte) []byte {
	size := max(minPlaintext, wire.PadUp(framingSize+len(name)+len(data)))
	b := append(make([]byte, 0, size), format, byte(len(name)))
	b = append(b, name...)
	b = binary.BigEndian.AppendUint32(b, uint32(len(data)))
	b = append(b, data...)
	return b[:size]
}

func decodePlaintext(b []byte) (name string, data []byte, err error) {
	if len(b) < framingSize || b[0] != format || len(b) < framingSize+int(b[1]) {
		return "", nil, errFormat
	}
	name = string(b[2:][:b[1]])
	size := binary.BigEndian.Uint32(b[2+len(name):])
	rest := b[framingSize+len(name):]
	if uint64(size) > uint64(len(rest)) {
		return "", nil, errFormat
	}
	if size == 0 {
		return name, nil, nil
	}
	return name, rest[:size:size], nil
}

// capacity returns how much data a record can have without exceeding a sealed size.
func capacity(name string, sealedSize int) int {
	return min(max(0, sealedSize-sealOverhead-framingSize-len(name)), MaxData)
}
