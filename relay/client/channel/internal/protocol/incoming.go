package protocol

import "encoding/binary"

// creditStep is the amount of new credit that is worth a record of its own.
const creditStep = 256 << 10

// incoming is the receiving half of a stream. It reassembles messages, and grants credit as they
// are read.
type incoming struct {
	buf      ring   // from the first unread byte
	complete uint64 // the messages before this offset have arrived whole
	ended    bool   // FIN has arrived
	left     int    // the unread bytes of a message that was read in part
	granted  uint64 // the credit that the peer was last told
}

// ack returns the offset up to which the stream has arrived.
func (in *incoming) ack() uint64 {
	if in.ended {
		return in.buf.tail + 1
	}
	return in.buf.tail
}

func (in *incoming) credit() uint64 { return in.buf.head + bufferSize }

func (in *incoming) owesCredit() bool { return !in.ended && in.credit()-in.granted >= creditStep }

// add takes what is new in r. It reports false for a protocol violation.
func (in *incoming) add(r *record) bool {
	if len(r.data) == 0 && r.flags&flagFin == 0 {
		return true
	}
	end := r.offset + uint64(len(r.data))
	if end < r.offset || end > in.granted || in.ended && end > in.buf.tail {
		return false
	}
	if r.offset > in.buf.tail {
		return true // it follows a gap, and will be sent again
	}
	if end > in.buf.tail {
		in.buf.write(r.data[in.buf.tail-r.offset:])
	}
	for in.buf.tail-in.complete >= lengthSize {
		size := in.lengthAt(in.complete)
		if size > MaxMessage {
			return false
		}
		if in.complete+lengthSize+size > in.buf.tail {
			break
		}
		in.complete += lengthSize + size
	}
	if r.flags&flagFin != 0 {
		if end != in.buf.tail || end != in.complete {
			return false
		}
		in.ended = true
	}
	return true
}

func (in *incoming) lengthAt(offset uint64) uint64 {
	var b [lengthSize]byte
	return uint64(binary.BigEndian.Uint32(in.buf.appendTo(b[:0], offset, lengthSize)))
}

func (in *incoming) readable() bool { return in.buf.head < in.complete }

// start moves to the next message, unless the current one has bytes left.
func (in *incoming) start() {
	if in.left == 0 {
		in.left = int(in.lengthAt(in.buf.head))
		in.buf.head += lengthSize
	}
}

// take appends the next n bytes of the current message to dst.
func (in *incoming) take(dst []byte, n int) []byte {
	dst = in.buf.appendTo(dst, in.buf.head, n)
	in.buf.head += uint64(n)
	in.left -= n
	return dst
}

// discard drops the messages that have arrived whole.
func (in *incoming) discard() { in.buf.head, in.left = in.complete, 0 }
