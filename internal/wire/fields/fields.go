// Package fields reads the fields of binary and hexadecimal formats.
package fields

import (
	"encoding/binary"
	"encoding/hex"
	"unicode/utf8"
)

// A Reader takes big-endian fields from a buffer. Once it has failed, it returns zeros, so a decoder needs to check Failed
// only at its end.
type Reader struct {
	Rest   []byte
	Failed bool
}

// Next takes n bytes. If the Reader has failed, it allocates them, so the caller must bound an n that comes from the input.
func (r *Reader) Next(n int) (b []byte) {
	if r.Failed = r.Failed || len(r.Rest) < n; r.Failed {
		return make([]byte, n)
	}
	b, r.Rest = r.Rest[:n:n], r.Rest[n:]
	return b
}

func (r *Reader) Uint8() uint8   { return r.Next(1)[0] }
func (r *Reader) Uint16() uint16 { return binary.BigEndian.Uint16(r.Next(2)) }
func (r *Reader) Uint32() uint32 { return binary.BigEndian.Uint32(r.Next(4)) }
func (r *Reader) Uint64() uint64 { return binary.BigEndian.Uint64(r.Next(8)) }

// CutText takes a length byte and that many bytes off b. It reports whether they are there and are valid UTF-8.
func CutText(b []byte) (text, rest []byte, ok bool) {
	if len(b) == 0 || len(b)-1 < int(b[0]) {
		return nil, nil, false
	}
	end := 1 + int(b[0])
	return b[1:end], b[end:], utf8.Valid(b[1:end])
}

// DecodeHex fills dst, and reports whether text is the hexadecimal form of exactly that many bytes.
func DecodeHex[S string | []byte](dst []byte, text S) bool {
	if len(text) != hex.EncodedLen(len(dst)) {
		return false
	}
	_, err := hex.Decode(dst, []byte(text))
	return err == nil
}
