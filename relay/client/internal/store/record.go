package store

import (
	"encoding/binary"
	"slices"

	"github.com/sotto-relay/sotto/crypto"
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

// A recordReader is the inverse of a recordWriter. Once it has failed, it returns zeros.
type recordReader struct {
	rest   []byte
	failed bool
}

func (r *recordReader) next(n int) (b []byte) {
	if r.failed = r.failed || len(r.rest) < n; r.failed {
		return make([]byte, n)
	}
	b, r.rest = r.rest[:n:n], r.rest[n:]
	return b
}

func (r *recordReader) uint32() uint32        { return binary.BigEndian.Uint32(r.next(4)) }
func (r *recordReader) time() int64           { return int64(binary.BigEndian.Uint64(r.next(8))) }
func (r *recordReader) flag() bool            { return r.next(1)[0] != 0 }
func (r *recordReader) key() crypto.PublicKey { return crypto.PublicKey(r.next(32)) }

// length reads a number of bytes or items, which cannot exceed the bytes that are left.
func (r *recordReader) length() int {
	n := r.uint32()
	if r.failed = r.failed || uint64(n) > uint64(len(r.rest)); r.failed {
		return 0
	}
	return int(n)
}

func (r *recordReader) bytes() []byte { return r.next(r.length()) }

func (r *recordReader) roster() *roster.Roster {
	b := r.bytes()
	if len(b) == 0 {
		return nil
	}
	parsed, err := roster.Parse(b)
	r.failed = r.failed || err != nil
	return parsed
}

func (r *recordReader) logKeys() roster.LogKeys {
	keys, err := roster.ParseLogKeys(r.bytes())
	r.failed = r.failed || err != nil
	return keys
}

func readList[T any](r *recordReader, read func() T) (list []T) {
	for n := r.length(); n > 0 && !r.failed; n-- {
		list = append(list, read())
	}
	return list
}
