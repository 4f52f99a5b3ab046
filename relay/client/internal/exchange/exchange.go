// Package exchange sends the frames of spec logs.md, and routes the relay's replies to their senders.
// Nothing here outlives a connection: callers repeat on the next Conn what was not answered.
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
	"github.com/sotto-relay/sotto/internal/chans"
	"github.com/sotto-relay/sotto/internal/unsupported"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay/client/internal/request"
)

var (
	// ErrUnsupported means that the relay keeps no rosters and logs.
	ErrUnsupported = unsupported.New("client: the relay keeps no rosters or logs")

	// ErrDisconnected means that the connection of a Conn has ended.
	ErrDisconnected = errors.New("client: the connection to the relay was lost")
)

// A Handler gets the replies to a frame, on the goroutine that reads from the connection. It must not
// block, and may keep the reply.
type Handler func(*logs.Reply)

// A Conn is one connection to a relay. It is safe for concurrent use.
type Conn struct {
	Context    context.Context // Context is done when the connection ends.
	Relay      crypto.PublicKey
	Supported  bool     // Supported is set if the relay keeps logs.
	MaxPayload int      // MaxPayload is the relay's limit for a frame's payload.
	Features   []string // Features comes from the relay's capabilities.

	// Unavailable has the relay's reasons for the features that it does not offer.
	Unavailable map[string]string

	// Write sends a frame at the relay's pace.
	Write func(context.Context, *frame.Brep) error

	handlers sync.Map // handlers maps a frame's ID to its Handler.
	files    atomic.Value
}

// Explain adds the relay's reason for lacking a feature to sentinel, which is a result of unsupported.New.
func (c *Conn) Explain(feature string, sentinel error) error {
	return unsupported.WithReason(sentinel, c.Unavailable[feature])
}

// A FileReceiver is what package files keeps for a connection. Receive gets the FILE_REPLY frames. It must neither
// block nor retain them.
type FileReceiver interface{ Receive(*frame.Brep) }

// Files returns the connection's FileReceiver, which the first call creates.
func (c *Conn) Files(create func() FileReceiver) FileReceiver {
	if c.files.Load() == nil {
		c.files.CompareAndSwap(nil, create())
	}
	return c.files.Load().(FileReceiver)
}

// DeliverFile passes on a FILE_REPLY frame.
func (c *Conn) DeliverFile(f *frame.Brep) {
	if r, ok := c.files.Load().(FileReceiver); ok {
		r.Receive(f)
	}
}

// Send sends a frame that has a random ID. Until the last reply or a call of Forget, h gets the
// replies; it may be nil. The error is ErrUnsupported, ErrDisconnected, request.ErrTooLarge or ctx.Err().
func (c *Conn) Send(ctx context.Context, f *frame.Brep, h Handler) error {
	switch {
	case !c.Supported:
		return c.Explain(logs.Feature, ErrUnsupported)
	case len(f.Payload) > c.MaxPayload:
		return fmt.Errorf("%w: it has %d bytes, and the relay accepts %d", request.ErrTooLarge, len(f.Payload), c.MaxPayload)
	}
	if h != nil {
		c.handlers.Store(f.ID, h)
	}
	if err := c.Write(ctx, f); err != nil {
		c.Forget(f.ID)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		return ErrDisconnected
	}
	return nil
}

// Forget drops further replies to a frame.
func (c *Conn) Forget(id [16]byte) { c.handlers.Delete(id) }

// Call sends a frame and waits for its first reply, which may be a refusal. It fails as Send does.
func (c *Conn) Call(ctx context.Context, f *frame.Brep) (*logs.Reply, error) {
	replied := make(chan *logs.Reply, 1)
	defer c.Forget(f.ID)
	err := c.Send(ctx, f, func(r *logs.Reply) {
		c.Forget(f.ID)
		replied <- r
	})
	if err != nil {
		return nil, err
	}
	select {
	case r := <-replied:
		return r, nil
	case <-c.Context.Done():
		return nil, ErrDisconnected
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// Deliver passes on a LOG_REPLY frame, which it does not retain. A malformed one counts as a refusal.
func (c *Conn) Deliver(f *frame.Brep) {
	h, ok := c.handlers.Load(f.ID)
	if !ok {
		return
	}
	r, err := logs.DecodeReply(bytes.Clone(f.Payload))
	if err != nil {
		r = logs.Reply{Flags: logs.Last, Code: frame.CodeMalformed, Reason: "the relay's reply is malformed"}
	}
	if r.Flags&logs.Last != 0 {
		c.Forget(f.ID)
	}
	h.(Handler)(&r)
}

// A Table holds a client's current Conn. It is safe for concurrent use.
type Table struct {
	mu      sync.Mutex
	conn    *Conn       // conn is the latest connection, which may have ended.
	err     error       // err is the reason why the client has ended.
	changed chans.Event // changed fires when conn or err is set.
}

// NewTable returns a Table without a connection.
func NewTable() *Table { return &Table{} }

// Connect makes conn the current connection.
func (t *Table) Connect(conn *Conn) { t.update(func() { t.conn = conn }) }

// Close makes Await return err from now on.
func (t *Table) Close(err error) { t.update(func() { t.err = err }) }

func (t *Table) update(f func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	f()
	t.changed.Fire()
}

// Current returns the connection, or nil if there is none.
func (t *Table) Current() *Conn {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.conn == nil || t.conn.Context.Err() != nil {
		return nil
	}
	return t.conn
}

// Await waits for a connection. The error is that of Close, or ctx.Err().
func (t *Table) Await(ctx context.Context) (*Conn, error) {
	for ctx.Err() == nil {
		t.mu.Lock()
		conn, err, changed := t.conn, t.err, t.changed.Next()
		t.mu.Unlock()
		switch {
		case err != nil:
			return nil, err
		case conn != nil && conn.Context.Err() == nil:
			return conn, nil
		}
		_ = chans.Await(ctx, changed)
	}
	return nil, ctx.Err()
}

// Retry calls f with one connection after another, for as long as it returns ErrDisconnected.
func (t *Table) Retry(ctx context.Context, f func(*Conn) error) error {
	for {
		conn, err := t.Await(ctx)
		if err != nil {
			return err
		}
		if err := f(conn); !errors.Is(err, ErrDisconnected) {
			return err
		}
		select {
		case <-conn.Context.Done(): // A write can fail shortly before the context is done.
		case <-ctx.Done():
		}
	}
}
