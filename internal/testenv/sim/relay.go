package sim

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/relay/node"
	"github.com/sotto-relay/sotto/relay/relaytest"
	"github.com/sotto-relay/sotto/transport"
)

// A Relay is a relay, or a node of a cluster, that is started again and again. The zero value is stopped.
type Relay struct{ node atomic.Pointer[node.Node] }

// Start starts a Relay that is stopped.
func (r *Relay) Start(t *testing.T, config node.Config) {
	n, err := node.New(config)
	require.NoError(t, err)
	r.node.Store(n)
}

// Stop stops the Relay, if it is running.
func (r *Relay) Stop(gracefully bool) {
	n := r.node.Swap(nil)
	if n == nil {
		return
	}
	if gracefully {
		_ = n.Shutdown(context.Background())
	}
	_ = n.Close()
}

// Node returns the running node, or nil.
func (r *Relay) Node() *node.Node { return r.node.Load() }

// Dial is a transport.Dialer, which fails while the Relay is stopped.
func (r *Relay) Dial(ctx context.Context) (transport.Conn, error) {
	n := r.node.Load()
	if n == nil {
		return nil, net.ErrClosed
	}
	return n.Dialer("brep")(ctx)
}

// NewNetwork returns a network with a random delay, and the faults that it has been given.
func NewNetwork(t *testing.T, d Dice) (*relaytest.Network, relaytest.Faults) {
	n := relaytest.NewNetwork(quiet{t}, 1+d.Uint64()/2)
	delay := relaytest.Faults{Delay: Pick(d, 0, time.Millisecond, 40*time.Millisecond, 400*time.Millisecond)}
	n.Set(delay, delay)
	return n, delay
}

// quiet hides the seeds of networks, which follow from that of the test.
type quiet struct{ testing.TB }

func (quiet) Logf(string, ...any) {}

// Unplug simulates the crash of a program: until plugIn is called, nothing that its client sends while closing reaches the relay.
func Unplug(n *relaytest.Network) (plugIn func()) {
	resume := n.Suspend()
	n.Cut()
	return func() {
		n.Cut()
		resume()
	}
}
