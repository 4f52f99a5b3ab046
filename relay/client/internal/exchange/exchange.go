// Package exchange sends the frames of spec logs.md, and routes the relay's replies to their senders.
// Nothing here outlives a connection: callers repeat on the next Link what was not answered.
package exchange

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/unsupported"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay/client/internal/request"
)

var (
	// ErrUnsupported means that the relay keeps no rosters and logs.
	ErrUnsupported = unsupported.New("client: the relay keeps no rosters or logs")

	// ErrDisconnected means that the connection of a Link has ended.
	ErrDisconnected = errors.New("client: the connection to the relay was lost")
)

// A Handler gets the replies to a frame, on the goroutine that reads from the connection. It must not
// block, and may keep the reply.
type Handler func(*logs.Reply)

// A Link is one connection to a relay. It is safe for concurrent use.
type Link struct {
	Context    context.Context // done when the connection ends
	Relay      crypto.PublicKey
	Supported  bool     // the relay keeps logs
	MaxPayload int      // the relay's limit
	Features   []string // from its capabilities

	// Unavailable has the relay's reasons for the features that it does not offer.
	Unavailable map[string]string

	// Write sends a frame at the relay's pace.
	Write func(context.Context, *frame.Brep) error

	handlers sync.Map // from a frame's ID to its Handler
	files    atomic.Value
}

// Explain adds the relay's reason for lacking a feature to sentinel, which is a result of unsupported.New.
func (l *Link) Explain(feature string, sentinel error) error {
	return unsupported.WithReason(sentinel, l.Unavailable[feature])
}

// A FileReceiver is what package files keeps for a connection. Receive gets the FILE_REPLY frames. It must neither
// block nor retain them.
type FileReceiver interface{ Receive(*frame.Brep) }

// Files returns the connection's FileReceiver, which the first call creates.
func (l *Link) Files(create func() FileReceiver) FileReceiver {
	if l.files.Load() == nil {
		l.files.CompareAndSwap(nil, create())
	}
	return l.files.Load().(FileReceiver)
}

// DeliverFile passes on a FILE_REPLY frame.
func (l *Link) DeliverFile(f *frame.Brep) {
	if r, ok := l.files.Load().(FileReceiver); ok {
		r.Receive(f)
	}
}

// Send sends a frame that has a random ID. Until the last reply or a call of Forget, h gets the
// replies; it may be nil. The error is ErrUnsupported, ErrDisconnected, request.ErrTooLarge or ctx.Err().
func (l *Link) Send(ctx context.Context, f *frame.Brep, h Handler) error {
	switch {
	case !l.Supported:
		return l.Explain(logs.Feature, ErrUnsupported)
	case len(f.Payload) > l.MaxPayload:
		return fmt.Errorf("%w: it has %d bytes, and the relay accepts %d", request.ErrTooLarge, len(f.Payload), l.MaxPayload)
	}
	if h != nil {
		l.handlers.Store(f.ID, h)
	}
	if err := l.Write(ctx, f); err != nil {
		l.Forget(f.ID)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		return ErrDisconnected
	}
	return nil
}

// Forget drops further replies to a frame.
func (l *Link) Forget(id [16]byte) { l.handlers.Delete(id) }

// Call sends a frame and waits for its first reply, which may be a refusal. It fails as Send does.
func (l *Link) Call(ctx context.Context, f *frame.Brep) (*logs.Reply, error) {
	replied := make(chan *logs.Reply, 1)
	defer l.Forget(f.ID)
	err := l.Send(ctx, f, func(r *logs.Reply) {
		l.Forget(f.ID)
		replied <- r
	})
	if err != nil {
		return nil, err
	}
	select {
	case r := <-replied:
		return r, nil
	case <-l.Context.Done():
		return nil, ErrDisconnected
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// Deliver passes on a LOG_REPLY frame, which it does not retain. A malformed one counts as a refusal.
func (l *Link) Deliver(f *frame.Brep) {
	h, ok := l.handlers.Load(f.ID)
	if !ok {
		return
	}
	r, err := logs.DecodeReply(bytes.Clone(f.Payload))
	if err != nil {
		r = logs.Reply{Flags: logs.Last, Code: frame.CodeMalformed, Reason: "the relay's reply is malformed"}
	}
	if r.Flags&logs.Last != 0 {
		l.Forget(f.ID)
	}
	h.(Handler)(&r)
}

// A Table holds a client's current Link. It is safe for concurrent use.
type Table struct {
	mu      sync.Mutex
	link    *Link         // the latest, which may have ended
	err     error         // why the client has ended
	changed chan struct{} // closed and replaced when link or err is set
}

// NewTable returns a Table without a connection.
func NewTable() *Table { return &Table{changed: make(chan struct{})} }

// Connect makes link the current connection.
func (t *Table) Connect(link *Link) { t.update(func() { t.link = link }) }

// Close makes Link return err from now on.
func (t *Table) Close(err error) { t.update(func() { t.err = err }) }

func (t *Table) update(f func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	f()
	close(t.changed)
	t.changed = make(chan struct{})
}

// Current returns the connection, or nil if there is none.
func (t *Table) Current() *Link {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.link == nil || t.link.Context.Err() != nil {
		return nil
	}
	return t.link
}

// Link waits for a connection. The error is that of Close, or ctx.Err().
func (t *Table) Link(ctx context.Context) (*Link, error) {
	for ctx.Err() == nil {
		t.mu.Lock()
		link, err, changed := t.link, t.err, t.changed
		t.mu.Unlock()
		switch {
		case err != nil:
			return nil, err
		case link != nil && link.Context.Err() == nil:
			return link, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
	return nil, ctx.Err()
}

// Retry calls f with one connection after another, for as long as it returns ErrDisconnected.
func (t *Table) Retry(ctx context.Context, f func(*Link) error) error {
	for {
		link, err := t.Link(ctx)
		if err != nil {
			return err
		}
		if err := f(link); !errors.Is(err, ErrDisconnected) {
			return err
		}
		select {
		case <-link.Context.Done(): // a write can fail a little earlier
		case <-ctx.Done():
		}
	}
}
