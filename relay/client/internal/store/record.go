package store

import (
	"encoding/binary"
	"slices"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/fields"
	"github.com/sotto-relay/sotto/internal/wire/roster"
)

// A recordWriter appends the fields of a group's record.
type recordWriter struct{ b []byte }

func (w *recordWriter) uint32(values ...uint32) {
	for _, v := range values {
		w.b = binary.BigEndian.AppendUint32(w.b, v)
	}
}

func (w *recordWriter) time(millis ...int64) {
	for _, v := range millis {
		w.b = binary.BigEndian.AppendUint64(w.b, uint64(v))
	}
}

func (w *recordWriter) flag(set bool) {
	if w.b = append(w.b, 0); set {
		w.b[len(w.b)-1] = 1
	}
}

func (w *recordWriter) key(k crypto.PublicKey) { w.b = append(w.b, k[:]...) }

func (w *recordWriter) bytes(b []byte) {
	w.uint32(uint32(len(b)))
	w.b = append(w.b, b...)
}

func (w *recordWriter) roster(r *roster.Roster) {
	if r == nil {
		w.bytes(nil)
	} else {
		w.bytes(slices.Concat(r.Encoded, r.KeyBlock))
	}
}

func writeList[T any](w *recordWriter, list []T, write func(T)) {
	w.uint32(uint32(len(list)))
	for _, item := range list {
		write(item)
	}
}

// A recordReader is the inverse of a recordWriter.
type recordReader struct{ fields.Reader }

func newRecordReader(b []byte) *recordReader { return &recordReader{fields.Reader{Rest: b}} }

func (r *recordReader) time() int64           { return int64(r.Uint64()) }
func (r *recordReader) flag() bool            { return r.Uint8() != 0 }
func (r *recordReader) key() crypto.PublicKey { return crypto.PublicKey(r.Next(32)) }

// length reads a number of bytes or items, which cannot exceed the bytes that are left.
func (r *recordReader) length() int {
	n := r.Uint32()
	if r.Failed = r.Failed || uint64(n) > uint64(len(r.Rest)); r.Failed {
		return 0
	}
	return int(n)
}

func (r *recordReader) bytes() []byte { return r.Next(r.length()) }

func (r *recordReader) roster() *roster.Roster {
	b := r.bytes()
	if len(b) == 0 {
		return nil
	}
	parsed, err := roster.Parse(b)
	r.Failed = r.Failed || err != nil
	return parsed
}

func (r *recordReader) logKeys() roster.LogKeys {
	keys, err := roster.ParseLogKeys(r.bytes())
	r.Failed = r.Failed || err != nil
	return keys
}

func readList[T any](r *recordReader, read func() T) (list []T) {
	for n := r.length(); n > 0 && !r.Failed; n-- {
		list = append(list, read())
	}
	return list
}
