package history

import (
	"context"
	"errors"
	"sync"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/chans"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay/client/internal/exchange"
)

const (
	credit      = 1 << 20
	maxBuffered = credit + 8<<20 // a relay may exceed the credit by one entry
)

var errCredit = errors.New("history: the relay sent more than was asked for")

// A pageQueue buffers the replies to one READ frame.
type pageQueue struct {
	conn    *exchange.Conn
	id      [16]byte
	arrived chan struct{}

	mu    sync.Mutex
	pages []*logs.Reply
	bytes int
	ended bool
	err   error
}

// follow asks the relay for the entries after an anchor.
func follow(ctx context.Context, conn *exchange.Conn, log logs.ID, after logs.Anchor) (*pageQueue, error) {
	f := newFrame(frame.TypeRead, (&logs.Read{Log: log, After: after, Credit: credit}).Append(nil))
	q := &pageQueue{conn: conn, id: f.ID, arrived: make(chan struct{}, 1)}
	return q, conn.Send(ctx, f, q.add)
}

func sizeOf(r *logs.Reply) int {
	size := frame.BrepHeaderSize
	for _, e := range r.Entries {
		size += len(e.Frame)
	}
	return size
}

func (q *pageQueue) add(r *logs.Reply) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.bytes += sizeOf(r); q.bytes > maxBuffered || q.err != nil {
		q.pages, q.err = nil, errCredit
	} else {
		q.pages, q.ended = append(q.pages, r), r.Flags&logs.Last != 0
	}
	chans.Signal(q.arrived)
}

// next waits for the next reply.
func (q *pageQueue) next(ctx context.Context) (*logs.Reply, error) {
	for ctx.Err() == nil {
		if r, err := q.take(); r != nil || err != nil {
			return r, err
		}
		select {
		case <-q.arrived:
		case <-q.conn.Context.Done():
			return nil, exchange.ErrDisconnected
		case <-ctx.Done():
		}
	}
	return nil, ctx.Err()
}

func (q *pageQueue) take() (r *logs.Reply, err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.pages) > 0 {
		r, q.pages[0], q.pages = q.pages[0], nil, q.pages[1:]
		q.bytes -= sizeOf(r)
	}
	return r, q.err
}

// stop ends the read, unless the relay has.
func (q *pageQueue) stop(log logs.ID) {
	q.conn.Forget(q.id)
	q.mu.Lock()
	ended := q.ended
	q.mu.Unlock()
	if !ended {
		f := &frame.Brep{Type: frame.TypeRead, ID: q.id, Payload: (&logs.Read{Log: log, Mode: logs.Stop}).Append(nil)}
		go func() { _ = q.conn.Send(q.conn.Context, f, nil) }() // the read also ends with the connection
	}
}
