// Package pipe carries messages between two ends in one process. It is for tests that should open
// no port, and for a program that is a client of the relay that it embeds.
//
// [New] returns the two ends of a connection. [Listen] returns a listener together with its
// dialer. Each end is a [transport.Conn]; package transport says how to use it. The ends also
// implement [transport.TryWriter] and [transport.Batcher].
//
// A pipe is not a byte stream like [net.Pipe], and does not imitate a slow or lossy network;
// package relay/relaytest does that. Write copies messages into a queue, which [Options] limits
// in messages and in bytes. A pipe starts no goroutine, and works inside a testing/synctest
// bubble if it was created there.
//
// A close code and its reason reach the other end after the messages that were written before
// them. After a Close with code 0, the other end reads io.EOF.
package pipe

import (
	"context"
	"net"
	"sync"

	"github.com/sotto-relay/sotto/internal/chans"
	"github.com/sotto-relay/sotto/internal/defaults"
	"github.com/sotto-relay/sotto/transport"
)

// Options bound a pipe. Zero fields mean the defaults.
type Options struct {
	// Messages and Bytes bound what waits in each direction (128 messages,
	// 256 KiB). A message longer than Bytes passes when nothing else waits.
	Messages int
	Bytes    int

	// Limit is the read limit that both ends start with, in bytes
	// (4 MiB + 120).
	Limit int
}

func (o Options) withDefaults() Options {
	defaults.Fill(&o.Messages, 128)
	defaults.Fill(&o.Bytes, 256<<10)
	defaults.Fill(&o.Limit, 4<<20+120)
	return o
}

// New returns the two ends of a connection with default options.
func New() (a, b transport.Conn) { return Options{}.New() }

// New returns the two ends of a connection.
func (o Options) New() (a, b transport.Conn) {
	o = o.withDefaults()
	ab, ba := newQueue(o), newQueue(o)
	return &conn{in: ba, out: ab, limit: o.Limit}, &conn{in: ab, out: ba, limit: o.Limit}
}

// NewContext is like New, but the server's end returns the values of ctx for
// [transport.ContextKey]. The connection does not end with ctx.
func (o Options) NewContext(ctx context.Context) (client, server transport.Conn) {
	client, server = o.New()
	server.(*conn).values = context.WithoutCancel(ctx)
	return client, server
}

// Addr is the address of every pipe and every Network. All Addrs are equal.
type Addr struct{}

// Network returns "pipe".
func (Addr) Network() string { return "pipe" }

// String returns "pipe".
func (Addr) String() string { return "pipe" }

// A Network is a [transport.Listener] with a Dial method that connects to it. Its methods may be
// called concurrently.
type Network struct {
	options Options
	conns   chan transport.Conn
	closed  chan struct{}
	close   sync.Once
}

var _ transport.Listener = (*Network)(nil)

// Listen returns a Network whose connections have default options.
func Listen() *Network { return Options{}.Listen() }

// Listen returns a Network whose connections have these options.
func (o Options) Listen() *Network {
	return &Network{options: o, conns: make(chan transport.Conn), closed: make(chan struct{})}
}

// Dial opens a connection and waits until it is accepted. It fails with the
// context's error, or with net.ErrClosed once the Network is closed. The method
// value is a [transport.Dialer]. The accepted end has the values of ctx; see
// [Options.NewContext].
func (n *Network) Dial(ctx context.Context) (transport.Conn, error) {
	client, server := n.options.NewContext(ctx)
	select {
	case n.conns <- server:
		return client, nil
	case <-n.closed:
		return nil, net.ErrClosed
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// Accept waits for the next connection. After Close it fails with net.ErrClosed.
func (n *Network) Accept() (transport.Conn, error) {
	if chans.Poll(n.closed) {
		return nil, net.ErrClosed
	}
	select {
	case c := <-n.conns:
		return c, nil
	case <-n.closed:
		return nil, net.ErrClosed
	}
}

// Close ends every Accept and Dial. Existing connections stay open.
func (n *Network) Close() error {
	n.close.Do(func() { close(n.closed) })
	return nil
}

// Addr returns an [Addr].
func (n *Network) Addr() net.Addr { return Addr{} }
