package ws

import (
	"sync"
	"sync/atomic"

	"github.com/sotto-relay/sotto/internal/stream"
	"github.com/sotto-relay/sotto/transport"
)

// A writer turns messages into frames. Its fields, but the queue, belong to
// whoever has the turn to write.
type writer struct {
	masked bool // we are the client

	keys   *maskKeys // nil unless masked
	number uint64    // of the next message

	sent    int    // bytes of message number's frame that are out
	control []byte // what is left of control frames that have begun to go out
	queue   controlQueue
}

// writeExtra is room for the control frames that may stand between two messages.
const writeExtra = 3 * (maxHead + maxControl)

// Frame is stream.Framer's. Between two messages there may be control frames.
func (w *writer) Frame(b []byte, kind uint8, prefix []byte, msgs [][]byte) []byte {
	opcode := byte(opBinary)
	if transport.Kind(kind) == transport.Text {
		opcode = opText
	}
	full := cap(b) - writeExtra
	if w.sent == 0 {
		b = w.appendControls(b)
	}
	from := w.sent
	for i, msg := range msgs {
		if len(b)+maxHead >= full {
			break
		}
		key := w.keys.key(w.number + uint64(i))
		size := len(prefix) + len(msg)
		payload := from - headSize(size, w.masked) - len(prefix)
		if payload < 0 {
			start := len(b)
			b = append(appendHead(b, opcode, size, w.masked, key), prefix...)
			if w.masked {
				mask(b[len(b)-len(prefix):], key, 0)
			}
			if from > 0 {
				b = append(b[:start], b[start+from:]...)
			}
			payload = 0
		}
		part := msg[payload:]
		part = part[:min(len(part), full-len(b))]
		b = append(b, part...)
		if w.masked {
			mask(b[len(b)-len(part):], key, len(prefix)+payload)
		}
		if payload+len(part) < len(msg) {
			break
		}
		if from > 0 {
			b = w.appendControls(b)
			from = 0
		}
	}
	return b
}

// appendControls appends the control frames that are due. A message must not
// be half out.
func (w *writer) appendControls(b []byte) []byte {
	if len(w.control) == 0 {
		w.control = w.queue.take(w.control, w.masked)
	}
	return append(b, w.control...)
}

// Advance is stream.Framer's.
func (w *writer) Advance(n int, prefix []byte, msgs [][]byte) (whole int) {
	for n > 0 {
		if w.sent == 0 && len(w.control) > 0 {
			done := min(n, len(w.control))
			w.control = w.control[done:]
			n -= done
			continue
		}
		size := len(prefix) + len(msgs[whole])
		rest := headSize(size, w.masked) + size - w.sent
		if n < rest {
			w.sent += n
			break
		}
		n -= rest
		whole++
		w.number++
		w.sent = 0
	}
	if len(w.control) == 0 {
		w.control = nil
	} else {
		w.queue.due.Store(true)
	}
	return whole
}

// writeClose writes a close frame with that payload, as the last frame. After a
// part of a message there is no place for one.
func (w *writer) writeClose(out stream.Outlet, payload []byte) error {
	if w.sent > 0 {
		return nil
	}
	b := appendControl(w.control, opClose, payload, w.masked, randomKey(w.masked))
	for len(b) > 0 {
		n, err := out.Put(b, true)
		if err != nil {
			return err
		}
		b = b[n:]
	}
	return nil
}

// midway says whether a frame is half out.
func (w *writer) midway() bool { return w.sent > 0 || len(w.control) > 0 }

// A controlQueue holds the control frames that wait for a place between two
// messages: the answer to the latest ping and a ping of ours. Any goroutine may
// add to it.
type controlQueue struct {
	due atomic.Bool // something is in it, or in writer.control

	mu   sync.Mutex
	pong []byte // the payload, nil for none
	ping []byte // likewise
}

// addPong replaces a pong that still waits, as RFC 6455, section 5.5.3, allows.
func (q *controlQueue) addPong(payload []byte) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.pong = append(q.pong[:0], payload...)
	if q.pong == nil {
		q.pong = []byte{}
	}
	q.due.Store(true)
}

func (q *controlQueue) addPing(payload []byte) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.ping = payload
	q.due.Store(true)
}

// take appends the frames that wait and empties the queue.
func (q *controlQueue) take(b []byte, masked bool) []byte {
	if !q.due.Load() {
		return b
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.pong != nil {
		b = appendControl(b, opPong, q.pong, masked, randomKey(masked))
	}
	if q.ping != nil {
		b = appendControl(b, opPing, q.ping, masked, randomKey(masked))
	}
	q.pong, q.ping = nil, nil
	q.due.Store(false)
	return b
}
