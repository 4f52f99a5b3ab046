package ws

import (
	"context"
	"errors"
	"math"
	"net"
	"os"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/internal/httpconn"
	"github.com/sotto-relay/sotto/internal/netconn"
	"github.com/sotto-relay/sotto/internal/stream"
	"github.com/sotto-relay/sotto/transport"
)

// A conn is a connection after the upgrade, of either side.
type conn struct {
	stream.Conn
	options *ConnOptions
	request httpconn.Request // of a server
	values  context.Context  // of the request
	remote  net.Addr         // nil: that of the network connection
	dialed  *netconn.Dialed  // of a client
	proto   string
	start   time.Time
	in      reader // of the reading goroutine
	w       writer // of whoever has the turn

	alive     *time.Timer
	heartbeat heartbeat
	retrying  atomic.Bool // a timer will call flushControls
}

var (
	_ transport.Conn       = (*conn)(nil)
	_ transport.TryWriter  = (*conn)(nil)
	_ transport.Progresser = (*conn)(nil)
	_ transport.Batcher    = (*conn)(nil)
	_ transport.Parker     = (*conn)(nil)
	_ netconn.PrefixWriter = (*conn)(nil)
)

// newConn starts a connection. first is what has been read already.
func newConn(nc net.Conn, client bool, o *ConnOptions, p *stream.Pools, first []byte) *conn {
	c := &conn{options: o, start: time.Now()}
	c.heartbeat.nextPing, c.heartbeat.nextCheck = o.PingInterval, min(o.PingInterval, o.IdleTimeout)
	c.heartbeat.silentSince.Store(notWaiting)
	c.in = reader{masked: !client, limit: o.Limit, pools: p, fill: c.fill, control: c.handleControl, since: c.start}
	c.w = writer{masked: client}
	if client {
		c.w.keys = newMaskKeys()
	}
	c.Init(nc, stream.Config{
		Pools:          p,
		In:             &c.in.Buffer,
		Partial:        c.in.partial,
		MessageTimeout: o.MessageTimeout,
		SlowBytes:      o.SlowBytes,
		First:          first,
		Framer:         &c.w,
	})
	c.alive = time.AfterFunc(math.MaxInt64, c.checkAlive)
	c.alive.Reset(c.heartbeat.nextCheck) // which checkAlive needs alive for
	return c
}

func (c *conn) Read() (transport.Kind, []byte, error) {
	if err := c.BeginRead(); err != nil {
		return 0, nil, err
	}
	k, b, err := c.in.next()
	if err == stream.ErrIdle {
		return 0, nil, transport.ErrIdle
	}
	c.EndRead(b, err)
	if err == nil || err == transport.ErrTooLarge {
		return k, b, err
	}
	if err == stream.ErrSlow || err == stream.ErrSlowMemory || err == stream.ErrMemory {
		err = &transport.CloseError{Code: transport.CloseTryLater, Reason: err.Error()}
	}
	if said, ok := errors.AsType[*transport.CloseError](err); ok {
		err = c.end(said, closePayload(said.Code, said.Reason))
	} else if !errors.Is(err, os.ErrDeadlineExceeded) || c.HasEnded() {
		err = c.end(err, nil)
	}
	return 0, nil, err
}

// handleControl is called by the reader. The payload is valid until it returns.
func (c *conn) handleControl(opcode byte, payload []byte) error {
	switch opcode {
	case opPong:
		c.handlePong(payload)
	case opPing:
		c.heartbeat.pings.Add(1)
		c.w.queue.addPong(payload)
		c.flushControls()
	case opClose:
		said, err := parseClose(payload)
		if err != nil {
			return err
		}
		c.end(said, closePayload(said.Code, ""))
		return said
	}
	return nil
}

func (c *conn) Write(k transport.Kind, msgs [][]byte) (int, error) {
	return c.write(k, nil, msgs, true)
}

// TryWrite is Write without the waiting. The write deadline does not matter to it.
func (c *conn) TryWrite(k transport.Kind, msgs [][]byte) (int, error) {
	return c.write(k, nil, msgs, false)
}

// WritePrefixed implements netconn.PrefixWriter.
func (c *conn) WritePrefixed(prefix, body []byte, wait bool) (int, error) {
	return c.write(transport.Binary, prefix, [][]byte{body}, wait)
}

func (c *conn) write(k transport.Kind, prefix []byte, msgs [][]byte, wait bool) (int, error) {
	n, err := c.Send(uint8(k), prefix, msgs, wait)
	if n > 0 && n == len(msgs) {
		c.markStream()
	}
	if c.w.queue.due.Load() {
		c.flushControls()
	}
	return n, err
}

// flushControls writes the control frames that wait if nobody is writing:
// whoever writes looks for them afterwards.
func (c *conn) flushControls() {
	stuck := false // midway through a message: its next Write takes them along
	flush := func(out stream.Outlet) {
		_, err := stream.Send(out, c.in.pools, &c.w, 0, nil, nil, false)
		// If the outlet is busy, there may be no later Write to take them along.
		if err == nil && c.w.sent == 0 && len(c.w.control) > 0 && c.retrying.CompareAndSwap(false, true) {
			time.AfterFunc(time.Second, c.retryControls)
		}
		stuck = c.w.midway()
	}
	for c.w.queue.due.Load() && !stuck && c.Between(flush) {
	}
}

func (c *conn) retryControls() {
	c.retrying.Store(false)
	c.flushControls()
}

func (c *conn) SetReadLimit(n int) { c.in.limit = min(max(n, 0), math.MaxInt/8) }

func (c *conn) RemoteAddr() net.Addr {
	if c.remote != nil {
		return c.remote
	}
	return c.Conn.RemoteAddr()
}

func (c *conn) Value(key any) any {
	switch key {
	case RequestKey:
		if r := c.request.Summary(); r != nil {
			return r
		}
	case transport.ContextKey:
		return c.values
	case transport.KindsKey:
		return true
	case transport.TokenKey:
		if token := c.request.Token(); token != "" {
			return token
		}
	case TLSKey:
		if state := c.TLS(); state != nil {
			return state
		}
	case SubprotocolKey:
		if c.proto != "" {
			return c.proto
		}
	case netconn.Dialed{}:
		if c.dialed != nil {
			return c.dialed
		}
	}
	return nil
}
