package ws

import (
	"math"
	"time"
	"unicode/utf8"

	"github.com/sotto-relay/sotto/internal/stream"
	"github.com/sotto-relay/sotto/transport"
)

const (
	// maxEmptyFragments bounds the empty frames of one message, and maxControls the control
	// frames within a second. The read limit bounds all other frames.
	maxEmptyFragments = 1 << 14
	maxControls       = 100

	// Heartbeats that were queued behind a slow message arrive together. So a peer saves up one
	// more control frame every two seconds, up to this number.
	maxSavedControls = 1000
)

// A reader puts messages together from what fill reads. All its state is in its
// fields, so that after an error of fill (a deadline) reading can go on.
type reader struct {
	limit   int
	fill    func() error                            // reads more than nothing into B[W:], or fails
	control func(opcode byte, payload []byte) error // handles a ping, pong or close
	masked  bool                                    // frames must be masked: we are the server

	stream.Buffer

	// The frame that is being read.
	frame   head
	left    int // bytes of it to come
	pos     int // bytes of it consumed
	inFrame bool

	// The message that is being read, if it is fragmented or longer than B.
	inMessage bool
	kind      transport.Kind
	lost      bool // over four times the limit
	empty     int  // fragments without a payload
	size      int  // announced so far
	msg       *[]byte
	pools     *stream.Pools

	controls int       // since then, less those saved up
	since    time.Time // the beginning of a second
}

// partial says whether something has begun that its peer owes the rest of.
func (d *reader) partial() bool { return d.R < d.W || d.inFrame || d.inMessage }

// next returns the next message, which is valid until the next call. An error
// that is a *transport.CloseError says how to close the connection.
func (d *reader) next() (transport.Kind, []byte, error) {
	if !d.inMessage {
		d.releaseMessage()
	}
	for {
		if !d.inFrame {
			if err := d.nextFrame(); err != nil {
				return 0, nil, err
			}
		}
		if d.frame.control() {
			if err := d.controlFrame(); err != nil {
				return 0, nil, err
			}
			continue
		}
		// The usual message is one frame that fits the buffer: no copy.
		if d.frame.fin && d.frame.opcode != opContinuation && !d.Discarding && d.pos == 0 && d.left <= len(d.B) {
			b, err := d.whole()
			if err != nil {
				return 0, nil, err
			}
			return d.finish(b)
		}
		for d.left > 0 {
			if err := d.more(); err != nil {
				return 0, nil, err
			}
			d.collect()
		}
		d.inFrame = false
		if d.frame.fin {
			return d.finish(d.message())
		}
	}
}

// nextFrame reads a header and checks it against what it follows and against
// the limits, before any memory is taken for it.
func (d *reader) nextFrame() error {
	h := &d.frame
	size, err := h.parse(d.B[d.R:d.W])
	for size == 0 && err == nil {
		if err = d.fill(); err == nil {
			size, err = h.parse(d.B[d.R:d.W])
		}
	}
	switch {
	case err != nil:
		return err
	case h.masked != d.masked:
		return malformed("wrong masking")
	case h.control():
		// Allowed anywhere.
	case d.inMessage != (h.opcode == opContinuation):
		return malformed("continuation expected or unexpected")
	case h.length == 0 && d.empty >= maxEmptyFragments:
		return &transport.CloseError{Code: transport.ClosePolicy, Reason: "too many fragments"}
	default:
		longest := min(uint64(d.limit)*4, math.MaxInt)
		if h.length > longest || uint64(d.size) > longest-h.length {
			if !d.lost {
				d.lost = true
				return transport.ErrTooLarge
			}
			return &transport.CloseError{Code: transport.CloseTooLarge, Reason: "message too large"}
		}
		if !d.inMessage {
			d.inMessage = true
			d.kind = transport.Binary
			if h.opcode == opText {
				d.kind = transport.Text
			}
		}
		if h.opcode == opContinuation {
			d.Padding += size
		}
		if h.length == 0 {
			d.empty++
		}
		d.size += int(h.length)
		if d.size > d.limit {
			d.Discarding = true
			d.releaseMessage()
		}
	}
	d.R += size
	d.inFrame, d.left, d.pos = true, int(h.length), 0
	return nil
}

// whole returns the payload of the frame once all of it is in the buffer.
func (d *reader) whole() ([]byte, error) {
	for d.W-d.R < d.left {
		if err := d.fill(); err != nil {
			return nil, err
		}
	}
	b := d.B[d.R : d.R+d.left : d.R+d.left]
	d.R += d.left
	d.inFrame = false
	if d.masked {
		mask(b, d.frame.key, 0)
	}
	return b, nil
}

func (d *reader) controlFrame() error {
	b, err := d.whole()
	if err != nil {
		return err
	}
	if !d.inMessage {
		d.Units++
	} else {
		d.Padding += headSize(len(b), d.masked) + len(b)
	}
	if now := time.Now(); now.Sub(d.since) > time.Second {
		saved := min(now.Sub(d.since)/(2*time.Second), maxSavedControls)
		d.since, d.controls = now, max(min(d.controls, 0)-int(saved), -maxSavedControls)
	}
	if d.controls++; d.controls > maxControls {
		return &transport.CloseError{Code: transport.CloseTryLater, Reason: "too many control frames"}
	}
	return d.control(d.frame.opcode, b)
}

// more makes sure that there is something in the buffer.
func (d *reader) more() error {
	if d.R < d.W {
		return nil
	}
	return d.fill()
}

// collect moves what is there of the frame to the message.
func (d *reader) collect() {
	b := d.B[d.R : d.R+min(d.W-d.R, d.left)]
	d.R += len(b)
	d.left -= len(b)
	if !d.Discarding {
		if d.masked {
			mask(b, d.frame.key, d.pos)
		}
		if d.msg == nil {
			d.msg = d.pools.Large()
		}
		// The memory grows with what has come, not with what was announced.
		if need := len(*d.msg) + len(b); need > cap(*d.msg) {
			size := 2 * need
			if d.frame.fin && d.size <= 4*need {
				size = d.size
			}
			*d.msg = append(make([]byte, 0, size), *d.msg...)
		}
		*d.msg = append(*d.msg, b...)
		d.Collected = len(*d.msg)
	}
	d.pos += len(b)
}

func (d *reader) message() []byte {
	if d.msg == nil {
		return nil
	}
	return *d.msg
}

func (d *reader) releaseMessage() {
	if d.msg != nil {
		d.pools.ReleaseLarge(d.msg)
		d.msg, d.Collected = nil, 0
	}
}

func (d *reader) finish(b []byte) (transport.Kind, []byte, error) {
	skipped := d.Discarding
	d.Units++
	d.inMessage, d.Discarding, d.empty, d.size = false, false, 0, 0
	switch {
	case skipped:
		return 0, nil, transport.ErrTooLarge
	case d.kind == transport.Text && !utf8.Valid(b):
		return 0, nil, &transport.CloseError{Code: transport.CloseInvalidUTF8, Reason: "invalid UTF-8"}
	}
	return d.kind, b, nil
}
