package frame

import (
	"encoding/binary"
	"math"
)

// JSONHeadSize is the size of the length prefix, a big-endian u32, that precedes each message of the
// json dialect in a stream (spec json.md).
const JSONHeadSize = 4

// AppendJSONHead appends the length prefix for a message of n bytes. It panics if n does not fit in
// the prefix.
func AppendJSONHead(dst []byte, n int) []byte {
	if uint64(n) > math.MaxUint32 {
		panic("frame: a message of 4 GiB or more")
	}
	return binary.BigEndian.AppendUint32(dst, uint32(n))
}

// NextJSON finds the first message in b, the bytes of a stream that have been read and not consumed
// yet. If whole is true, the message is complete and is b[skip:skip+n], which may be empty.
//
// max limits n. For a longer message, NextJSON returns ErrTooLarge as soon as b has the length prefix,
// and n is then that length. There is no other error, because the contents are not checked.
func NextJSON(b []byte, max int) (skip, n int, whole bool, err error) {
	if len(b) < JSONHeadSize {
		return 0, 0, false, nil
	}
	size := int64(binary.BigEndian.Uint32(b))
	switch {
	case size > int64(max):
		return JSONHeadSize, int(min(size, math.MaxInt)), false, ErrTooLarge
	case size > int64(len(b)-JSONHeadSize):
		return 0, 0, false, nil
	}
	return JSONHeadSize, int(size), true, nil
}
