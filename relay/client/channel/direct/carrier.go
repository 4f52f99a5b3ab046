package direct

import (
	"crypto/tls"
	"encoding/binary"
	"io"
	"net"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/relay/client/channel/internal/routing"
)

const tlsRecordSize = 16 << 10

// A socket lies beneath TLS. It counts the bytes that arrive, because a whole TLS record may take long on a slow
// link, and lets the records of one frame share a system call.
type socket struct {
	net.Conn
	received atomic.Uint64

	corked  atomic.Bool // Write only collects its bytes
	pending []byte      // TLS calls Write under a lock
}

func (c *socket) Write(p []byte) (int, error) {
	if c.pending = append(c.pending, p...); c.corked.Load() {
		return len(p), nil
	}
	_, err := c.Conn.Write(c.pending)
	if c.pending = c.pending[:0]; err != nil {
		return 0, err
	}
	return len(p), nil
}

func (c *socket) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.received.Add(uint64(n))
	return n, err
}

// A carrier implements routing.Carrier over TLS. Each frame is length u32 ‖ payload, and an empty one is a
// heartbeat.
type carrier struct {
	socket    *socket
	conn      *tls.Conn
	roundTrip time.Duration // the duration of the handshake

	sent, received atomic.Uint64 // frames other than heartbeats
	framed         atomic.Uint64 // socket.received at the end of the latest frame

	in []byte

	writing chan struct{} // a lock, held while waiting for the socket
	out     []byte
}

// announce tells the listener that the dialer has selected this connection.
func (c *carrier) announce() error {
	_, err := c.conn.Write([]byte{1})
	return err
}

func (c *carrier) Remote() netip.AddrPort {
	a := c.socket.RemoteAddr().(*net.TCPAddr).AddrPort()
	return netip.AddrPortFrom(a.Addr().Unmap(), a.Port())
}

func (c *carrier) Send(payload []byte) error {
	c.writing <- struct{}{}
	defer func() { <-c.writing }()
	if len(payload) > 0 {
		c.sent.Add(1)
	}
	c.out = append(binary.BigEndian.AppendUint32(c.out[:0], uint32(len(payload))), payload...)
	last := (len(c.out) - 1) / tlsRecordSize * tlsRecordSize // the start of the last TLS record, which flushes all
	c.socket.corked.Store(true)
	_, err := c.conn.Write(c.out[:last])
	c.socket.corked.Store(false)
	if err == nil {
		_, err = c.conn.Write(c.out[last:])
	}
	return err
}

func (c *carrier) Receive() ([]byte, error) {
	for {
		var err error
		if c.in, err = readFrame(c.conn, c.in); err != nil {
			return nil, err
		}
		c.framed.Store(c.socket.received.Load())
		if len(c.in) > 0 {
			c.received.Add(1)
			return c.in, nil
		}
	}
}

// readFrame returns the payload of the next frame, for which it reuses buf.
func readFrame(r io.Reader, buf []byte) ([]byte, error) {
	buf = slices.Grow(buf[:0], 4)[:4]
	if _, err := io.ReadFull(r, buf); err != nil {
		return nil, errBroken
	}
	size := binary.BigEndian.Uint32(buf)
	if size > frame.MaxChannelPayload {
		return nil, routing.ErrMalformed
	}
	buf = slices.Grow(buf[:0], int(size))[:size]
	if _, err := io.ReadFull(r, buf); err != nil {
		return nil, errBroken
	}
	return buf, nil
}

func (c *carrier) CloseWrite() {
	c.writing <- struct{}{}
	defer func() { <-c.writing }()
	_ = c.conn.CloseWrite() // Receive notices a failure
}

// Close does not say goodbye in TLS, which could block.
func (c *carrier) Close() { c.socket.Close() }
