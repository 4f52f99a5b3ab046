package protocol

import (
	"encoding/binary"
	"time"

	"github.com/sotto-relay/sotto/frame"
)

const (
	// MaxMessage is the size of the largest message.
	MaxMessage = 1 << 20

	// bufferSize bounds the unacknowledged data of a sender, and the unread data of a receiver.
	bufferSize = 2 << 20

	lengthSize = 4 // before each message

	// recordOverhead is counted against the congestion window for each record, so that many small
	// ones cannot fill a slow link.
	recordOverhead = frame.BrepHeaderSize + prefixSize + recordHeaderSize + tagSize

	maxBytesPerPing = 256 << 10
)

// outgoing is the sending half of a stream. It keeps data until it is acknowledged, and decides what
// to send next. The end of the stream takes one offset beyond buf.tail.
type outgoing struct {
	buf    ring // from the first unacknowledged byte
	closed bool // nothing more will be written

	acked   uint64 // the peer has everything before this offset
	next    uint64 // where the next record starts
	highest uint64 // the maximum of next so far
	credit  uint64

	congestion congestion
	flight     []inFlight // the records that await an answer, in order
	flightSize int        // the sum of their sizes
	sincePing  int        // bytes sent since an answer was last asked for
}

// An inFlight is a record that was sent and has not been answered.
type inFlight struct {
	number, end uint64
	size        int
	sent        time.Time
}

// write queues one message that consists of both parts, if there is room.
func (o *outgoing) write(head, body []byte) bool {
	size := len(head) + len(body)
	if o.buf.len()+lengthSize+size > bufferSize {
		return false
	}
	var length [lengthSize]byte
	binary.BigEndian.PutUint32(length[:], uint32(size))
	o.buf.write(length[:])
	if len(head) > 0 {
		o.buf.write(head)
	}
	o.buf.write(body)
	return true
}

// unsent returns the number of bytes from next on.
func (o *outgoing) unsent() int { return int(o.buf.tail - min(o.next, o.buf.tail)) }

// blocked reports whether data waits for credit.
func (o *outgoing) blocked() bool { return o.unsent() > 0 && o.next >= o.credit }

// finished reports whether the peer has acknowledged the end of the stream.
func (o *outgoing) finished() bool { return o.acked > o.buf.tail }

// sendable returns how many bytes the next record may carry, at most limit, and whether it ends the
// stream.
func (o *outgoing) sendable(limit int) (n int, fin bool) {
	window := o.congestion.usable()
	if o.next < o.credit {
		n = int(min(uint64(min(o.unsent(), window/2)), o.credit-o.next))
	}
	room := window - o.flightSize
	if n > room && room < min(window/4, frame.MaxChannelPayload) {
		n = 0 // an answer is on its way, and will allow a larger record
	}
	n = max(min(n, room, limit), 0)
	return n, o.closed && o.next+uint64(n) == o.buf.tail
}

// wantsPing reports whether a record with n bytes should ask for an immediate answer.
func (o *outgoing) wantsPing(n int) bool {
	return n > 0 && o.sincePing+n+recordOverhead >= min(o.congestion.usable()/4, maxBytesPerPing)
}

// sent notes a record that the peer will answer.
func (o *outgoing) sent(now time.Time, number uint64, n int, flags uint8) {
	o.next += uint64(n)
	if flags&flagFin != 0 {
		o.next++
	}
	o.highest = max(o.highest, o.next)
	size := n + recordOverhead
	o.flight = append(o.flight, inFlight{number: number, end: o.next, size: size, sent: now})
	o.flightSize += size
	if o.sincePing += size; flags&flagPing != 0 {
		o.sincePing = 0
	}
}

// rewind forgets the records in flight, so that their data is sent again.
func (o *outgoing) rewind() { o.next, o.flight, o.flightSize = o.acked, o.flight[:0], 0 }

// answered applies what the peer reports in r. If data was lost, it is sent again.
func (o *outgoing) answered(now time.Time, r *record) {
	o.credit = max(o.credit, r.credit)
	o.acked = max(o.acked, r.ack)
	o.next = max(o.next, o.acked)
	o.buf.head = min(o.acked, o.buf.tail)

	count, size := 0, 0
	for ; count < len(o.flight) && o.flight[count].number <= r.seen; count++ {
		size += o.flight[count].size
	}
	if count == 0 {
		return
	}
	last := o.flight[count-1]
	if last.number == r.seen {
		o.congestion.measure(now.Sub(last.sent))
	}
	if last.end > o.acked {
		// The peer drops what follows a gap, so the later records are lost too.
		o.rewind()
		o.congestion.lost()
		return
	}
	o.congestion.acknowledged(size, o.flightSize)
	o.flight = o.flight[:copy(o.flight, o.flight[count:])]
	o.flightSize -= size
}
