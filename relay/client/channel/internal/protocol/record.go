package protocol

import "encoding/binary"

// The flags of a record.
const (
	flagPing    = 0x01
	flagFin     = 0x02
	flagConfirm = 0x04
	flagAbort   = 0x08
)

const recordHeaderSize = 1 + 4*8 + 4

// A record is the plaintext of a RECORD (spec channel.md, "Records"):
//
//	flags u8 ‖ seen u64 ‖ ack u64 ‖ credit u64 ‖ offset u64 ‖ length u32 ‖ [confirmation 64] ‖ data ‖ zeros
type record struct {
	flags                     uint8
	seen, ack, credit, offset uint64
	confirmation              *[signatureSize]byte // not nil if flagConfirm is set
	data                      []byte
}

// appendHeader appends everything that precedes length bytes of data.
func (r *record) appendHeader(dst []byte, length int) []byte {
	dst = append(dst, r.flags)
	for _, n := range [...]uint64{r.seen, r.ack, r.credit, r.offset} {
		dst = binary.BigEndian.AppendUint64(dst, n)
	}
	dst = binary.BigEndian.AppendUint32(dst, uint32(length))
	if r.confirmation != nil {
		dst = append(dst, r.confirmation[:]...)
	}
	return dst
}

// decodeRecord decodes a plaintext, which the record aliases.
func decodeRecord(b []byte) (r record, ok bool) {
	if len(b) < recordHeaderSize {
		return record{}, false
	}
	u64 := binary.BigEndian.Uint64
	r = record{flags: b[0], seen: u64(b[1:]), ack: u64(b[9:]), credit: u64(b[17:]), offset: u64(b[25:])}
	length := binary.BigEndian.Uint32(b[33:])
	b = b[recordHeaderSize:]
	if r.flags&flagConfirm != 0 {
		if len(b) < signatureSize {
			return record{}, false
		}
		r.confirmation, b = (*[signatureSize]byte)(b), b[signatureSize:]
	}
	if uint64(length) > uint64(len(b)) {
		return record{}, false
	}
	r.data = b[:length]
	return r, true
}
