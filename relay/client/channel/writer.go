package channel

import (
	"context"
	"sync"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/chans"
	"github.com/sotto-relay/sotto/relay/client/internal/endpoint"
)

// maxPosted bounds the single frames that wait to be sent. All of them are sent again when needed.
const maxPosted = 2048

// A source has frames to send.
type source interface {
	// next returns a payload to send on conn, for which it may use buf, or nil. A source that has more
	// schedules itself again.
	next(buf []byte, conn *endpoint.Conn) []byte
}

// A posted frame is a source of itself.
type posted []byte

func (p posted) next([]byte, *endpoint.Conn) []byte { return p }

// A writer sends the frames for the relay or for one direct path, one from each source in turn. A record is
// sealed only when its turn has come, so it takes along everything that was written while it waited.
type writer struct {
	wake chan struct{} // wake has a capacity of one.

	mu       sync.Mutex
	queue    []source // a channel is in it at most once
	posted   int      // how many of them are single frames
	finished bool
}

func newWriter() *writer { return &writer{wake: make(chan struct{}, 1)} }

// schedule gives s a turn.
func (w *writer) schedule(s source) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.queue = append(w.queue, s)
	w.signal()
}

// post queues a single frame, unless too many are waiting. It retains payload.
func (w *writer) post(payload []byte) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.posted < maxPosted {
		w.posted++
		w.queue = append(w.queue, posted(payload))
		w.signal()
	}
}

// finish makes serve return once it has sent what is queued.
func (w *writer) finish() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.finished = true
	w.signal()
}

func (w *writer) signal() { chans.Signal(w.wake) }

// pop returns the source whose turn it is, or nil.
func (w *writer) pop() (s source, finished bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.queue) == 0 {
		return nil, w.finished
	}
	s = w.queue[0]
	w.queue[0], w.queue = nil, w.queue[1:]
	if _, ok := s.(posted); ok {
		w.posted--
	}
	return s, false
}

// serve uses conn until it ends, ctx is done or the writer has finished.
func (w *writer) serve(ctx context.Context, conn *endpoint.Conn) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(conn.Context, cancel)()
	var buf []byte
	for ctx.Err() == nil {
		s, finished := w.pop()
		if finished {
			return
		}
		if s == nil {
			select {
			case <-w.wake:
			case <-ctx.Done():
			}
			continue
		}
		if buf == nil {
			buf = make([]byte, frame.MaxChannelPayload)
		}
		// A relay ends the session for a frame that is too large.
		payload := s.next(buf, conn)
		if payload != nil && conn.Supported && len(payload) <= conn.MaxPayload && conn.Send(ctx, payload) != nil {
			<-ctx.Done() // the connection is ending
		}
	}
}
