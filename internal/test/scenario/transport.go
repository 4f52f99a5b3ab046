package scenario

import (
	"bytes"
	"context"
	"io"
	"net"
	"os"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/transport"
)

// A network is a transport as an embedder might write it: Go channels, and no optional interface.
type network struct {
	accepted chan transport.Conn
	closed   chan struct{}
	close    func()
}

func newNetwork() *network {
	n := &network{accepted: make(chan transport.Conn), closed: make(chan struct{})}
	n.close = sync.OnceFunc(func() { close(n.closed) })
	return n
}

func (n *network) dial(ctx context.Context) (transport.Conn, error) {
	near, far := newConns()
	select {
	case n.accepted <- far:
		return near, nil
	case <-n.closed:
		return nil, net.ErrClosed
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (n *network) Accept() (transport.Conn, error) {
	select {
	case c := <-n.accepted:
		return c, nil
	case <-n.closed:
		return nil, net.ErrClosed
	}
}

func (n *network) Close() error {
	n.close()
	return nil
}

func (n *network) Addr() net.Addr { return address{} }

type address struct{}

func (address) Network() string { return "channels" }
func (address) String() string  { return "channels" }

// A conn has neither kinds of messages nor close codes.
type conn struct {
	in, out            chan []byte
	closed, peerClosed chan struct{}
	closeOnce          sync.Once
	limit              int
	tooLarge           bool // the last message was, so the next Read ends the connection
	reading, writing   deadline
}

func newConns() (a, b transport.Conn) {
	there, back := make(chan []byte, 16), make(chan []byte, 16)
	aClosed, bClosed := make(chan struct{}), make(chan struct{})
	return &conn{in: back, out: there, closed: aClosed, peerClosed: bClosed, limit: 16 << 20},
		&conn{in: there, out: back, closed: bClosed, peerClosed: aClosed, limit: 16 << 20}
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

func (c *conn) Read() (transport.Kind, []byte, error) {
	var msg []byte
	if c.tooLarge {
		_ = c.Close(transport.CloseTooLarge, "")
	}
	if isClosed(c.closed) {
		return 0, nil, net.ErrClosed
	}
	select {
	case msg = <-c.in:
	case <-c.closed:
		return 0, nil, net.ErrClosed
	case <-c.reading.passed():
		return 0, nil, os.ErrDeadlineExceeded
	case <-c.peerClosed:
		if len(c.in) == 0 {
			return 0, nil, io.EOF
		}
		msg = <-c.in
	}
	if len(msg) > c.limit {
		c.tooLarge = true
		return 0, nil, transport.ErrTooLarge
	}
	return transport.Binary, msg, nil
}

func (c *conn) Write(_ transport.Kind, msgs [][]byte) (n int, err error) {
	if isClosed(c.closed) || isClosed(c.peerClosed) {
		return 0, net.ErrClosed
	}
	if isClosed(c.writing.passed()) {
		return 0, os.ErrDeadlineExceeded
	}
	if len(msgs) == 0 {
		return 0, nil
	}
	select {
	case c.out <- bytes.Clone(msgs[0]):
		return 1, nil
	case <-c.closed:
		return 0, net.ErrClosed
	case <-c.peerClosed:
		return 0, net.ErrClosed
	case <-c.writing.passed():
		return 0, os.ErrDeadlineExceeded
	}
}

func (c *conn) SetReadDeadline(t time.Time) error  { return c.reading.set(t) }
func (c *conn) SetWriteDeadline(t time.Time) error { return c.writing.set(t) }
func (c *conn) SetReadLimit(n int)                 { c.limit = n }
func (c *conn) RemoteAddr() net.Addr               { return address{} }
func (c *conn) Value(any) any                      { return nil }

func (c *conn) Close(uint16, string) error {
	c.closeOnce.Do(func() {
		close(c.closed)
		_ = c.reading.set(time.Time{})
		_ = c.writing.set(time.Time{})
	})
	return nil
}

// A deadline is a channel that is closed at a time which can be moved. The zero value is no deadline.
type deadline struct {
	mu      sync.Mutex
	timer   *time.Timer
	reached chan struct{}
}

func (d *deadline) passed() <-chan struct{} {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.reached == nil {
		d.reached = make(chan struct{})
	}
	return d.reached
}

func (d *deadline) set(t time.Time) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	hasFired := d.timer != nil && !d.timer.Stop()
	if d.reached == nil || hasFired || isClosed(d.reached) {
		d.reached = make(chan struct{})
	}
	d.timer = nil
	switch reached, left := d.reached, time.Until(t); {
	case t.IsZero():
	case left <= 0:
		close(reached)
	default:
		d.timer = time.AfterFunc(left, func() { close(reached) })
	}
	return nil
}
