package channel

import (
	"context"
	"io"
	"net"
	"os"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/deadline"
)

// chunkSize is the size of the messages into which a byte stream is cut. A message is read only when
// all of it has arrived, which must not take long on a slow link.
const chunkSize = 16 << 10

// An Addr is one end of a channel, as a net.Addr.
type Addr struct {
	Key     crypto.PublicKey
	Service string
}

// Network returns "sotto".
func (Addr) Network() string { return "sotto" }

// String returns the key, in the form that crypto.ParsePublicKey accepts. An HTTP handler finds it in
// Request.RemoteAddr.
func (a Addr) String() string { return a.Key.String() }

// NetConn returns the channel as a byte stream. Its addresses are of type [Addr], and it also has the
// method CloseWrite. Unlike with TLS, it remains usable after a deadline has passed. Call NetConn once,
// and do not use Send or Receive afterwards.
//
// As with TCP, its Close returns at once and delivery continues. So close the Mux or the client before
// the program exits, or use [Channel.Shutdown].
func (c *Channel) NetConn() net.Conn { return &netConn{c: c} }

type netConn struct {
	c *Channel

	// Guarded by c.mu.
	readDeadline, writeDeadline deadline.Deadline
	writing                     bool // a Write is waiting, and others must not come between its chunks
}

func (n *netConn) Read(p []byte) (int, error) {
	c := n.c
	c.mu.Lock()
	defer c.mu.Unlock()
	for {
		err := c.readError()
		if err == nil && n.readDeadline.Passed() {
			err = os.ErrDeadlineExceeded
		}
		if err != nil || len(p) == 0 {
			return 0, n.wrap("read", err)
		}
		count := c.stream.Read(p)
		c.schedule()
		if count > 0 {
			return count, nil
		}
		if c.readError() == nil { // empty messages may have been all that was left
			c.readable.Wait()
		}
	}
}

func (n *netConn) Write(p []byte) (written int, err error) {
	c := n.c
	c.mu.Lock()
	defer c.mu.Unlock()
	for n.writing && n.writeError() == nil {
		c.writable.Wait()
	}
	if err := n.writeError(); err != nil {
		return 0, n.wrap("write", err)
	}
	n.writing = true
	for written < len(p) && err == nil {
		if chunk := p[written:min(written+chunkSize, len(p))]; c.stream.Write(nil, chunk) {
			written += len(chunk)
			continue
		}
		c.update()
		c.writable.Wait()
		err = n.writeError()
	}
	n.writing = false
	c.changed()
	return written, n.wrap("write", err)
}

func (n *netConn) writeError() error {
	err := n.c.writeError()
	if err == nil && n.writeDeadline.Passed() {
		return os.ErrDeadlineExceeded
	}
	return err
}

// wrap returns err as package net would.
func (n *netConn) wrap(op string, err error) error {
	if err == nil || err == io.EOF {
		return err
	}
	return &net.OpError{Op: op, Net: Addr{}.Network(), Addr: n.RemoteAddr(), Err: err}
}

func (n *netConn) CloseWrite() error { return n.wrap("close", n.c.CloseWrite()) }

func (n *netConn) Close() error {
	n.c.closeInBackground()
	return n.SetDeadline(time.Time{}) // stops the timers
}

func (n *netConn) LocalAddr() net.Addr {
	return Addr{n.c.table.endpoints.Identity.Public(), n.c.service}
}

func (n *netConn) RemoteAddr() net.Addr { return Addr{n.c.id.peer, n.c.service} }

func (n *netConn) SetDeadline(t time.Time) error {
	_ = n.SetReadDeadline(t)
	return n.SetWriteDeadline(t)
}

func (n *netConn) SetReadDeadline(t time.Time) error {
	return setDeadline(&n.readDeadline, t, &n.c.readable)
}

func (n *netConn) SetWriteDeadline(t time.Time) error {
	return setDeadline(&n.writeDeadline, t, &n.c.writable)
}

func setDeadline(d *deadline.Deadline, t time.Time, cond *sync.Cond) error {
	cond.L.Lock()
	defer cond.L.Unlock()
	d.Set(t, cond)
	return nil
}

// NetListener returns the Listener as a net.Listener, whose connections are those of [Channel.NetConn].
func (l *Listener) NetListener() net.Listener { return netListener{l} }

type netListener struct{ l *Listener }

func (n netListener) Accept() (net.Conn, error) {
	c, err := n.l.Accept(context.Background())
	if err != nil {
		return nil, err
	}
	return c.NetConn(), nil
}

func (n netListener) Close() error { return n.l.Close() }

func (n netListener) Addr() net.Addr { return n.l.addr }
