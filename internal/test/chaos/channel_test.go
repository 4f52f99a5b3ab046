//go:build long || medium

package chaos

import (
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/mesh"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/channel"
	"github.com/sotto-relay/sotto/relay/dialect/brep"
	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/pipe"
)

// TestChannelAcrossRelays sends a stream between two linked relays with default limits, in simulated
// time. Every hop drops frames, the relays are killed in turn, and the reader stalls.
func TestChannelAcrossRelays(t *testing.T) {
	seed := testenv.FreshSeed(t)
	for _, c := range []struct {
		name      string
		secondary bool
		size      int64
	}{{"primary", false, 32 << 20}, {"secondary", true, 256 << 20}} {
		if testenv.Quick() {
			c.size = 8 << 20
		}
		t.Run(c.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { streamAcrossRelays(t, seed, c.secondary, c.size) })
		})
	}
}

func streamAcrossRelays(t *testing.T, seed uint64, secondary bool, size int64) {
	const (
		stages    = 8
		maxGrowth = 16 << 20 // of the live heap, for both clients and both relays
	)
	ctx := t.Context()
	loss := &frameLoss{random: rand.New(rand.NewPCG(seed, 0))}
	a, b := linkedRelays(t, loss)
	ann, bob := testenv.Identity(t), testenv.Identity(t)
	l, err := b.join(bob, secondary).Listen(ctx, "bulk", channel.Allow(ann.Public()))
	require.NoError(t, err)
	out, err := a.join(ann, secondary).Dial(ctx, bob.Public(), "bulk")
	require.NoError(t, err)
	in, err := l.Accept(ctx)
	require.NoError(t, err)

	before := liveHeap()
	sent, received := sha256.New(), sha256.New()
	written := make(chan error, 1)
	go func() {
		source := rand.NewChaCha8(sha256.Sum256(fmt.Append(nil, seed)))
		_, err := io.CopyN(io.MultiWriter(out.NetConn(), sent), source, size)
		if err == nil {
			err = out.Shutdown(ctx)
		}
		written <- err
	}()
	stream := in.NetConn()
	var growth int64
	for stage := range stages {
		_, err := io.CopyN(received, stream, size/stages)
		require.NoError(t, err)
		switch stage % 4 {
		case 0:
			a.restart()
		case 1:
			time.Sleep(time.Minute) // so the sender fills every buffer that it can
		case 2:
			b.restart()
		}
		growth = max(growth, liveHeap()-before)
	}
	rest, err := io.ReadAll(stream)
	require.NoError(t, err)
	require.Empty(t, rest)
	require.NoError(t, <-written)

	assert.Equal(t, sent.Sum(nil), received.Sum(nil))
	assert.Less(t, growth, int64(maxGrowth))
	assert.Positive(t, loss.dropped.Load())
	for _, r := range []*meshRelay{a, b} {
		r.kill() // which would store whatever the relay still owes
		assert.Zero(t, r.inbox.puts.Load(), "messages stored at %s", r.address)
	}
	t.Logf("%d MiB with %d dropped frames; the live heap grew by at most %d KiB", size>>20, loss.dropped.Load(), growth>>10)
}

func liveHeap() int64 {
	runtime.GC()
	runtime.GC() // empties the pools
	var stats runtime.MemStats
	runtime.ReadMemStats(&stats)
	return int64(stats.HeapAlloc)
}

// A frameLoss drops one channel frame in 50, at each hop.
type frameLoss struct {
	dropped atomic.Int64

	mu     sync.Mutex
	random *rand.Rand
}

func (l *frameLoss) drops(message []byte) bool {
	if f, err := frame.DecodeBrep(message); err != nil || !f.IsChannel() {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.random.IntN(50) != 0 {
		return false
	}
	l.dropped.Add(1)
	return true
}

type lossyConn struct {
	transport.Conn
	loss *frameLoss
}

func (c lossyConn) Read() (transport.Kind, []byte, error) {
	for {
		kind, message, err := c.Conn.Read()
		if err != nil || !c.loss.drops(message) {
			return kind, message, err
		}
	}
}

// A countingInbox counts what is ever stored, so a message cannot hide by being delivered later.
type countingInbox struct {
	inbox.Store
	puts atomic.Int64
}

func (s *countingInbox) Put(ctx context.Context, e *inbox.Entry, q inbox.Quota, done func(inbox.Result)) {
	s.puts.Add(1)
	s.Store.Put(ctx, e, q, done)
}

// A meshRelay is a relay in memory that is linked with one other. Its stores outlive a kill.
type meshRelay struct {
	t       *testing.T
	address string
	id      *crypto.Identity
	peer    *meshRelay
	loss    *frameLoss
	inbox   *countingInbox
	state   inbox.State

	mu    sync.Mutex
	serve func(transport.Conn) // nil while it is down
	stop  func()
	conns []transport.Conn
}

func linkedRelays(t *testing.T, loss *frameLoss) (a, b *meshRelay) {
	create := func(address string) *meshRelay {
		r := &meshRelay{
			t: t, address: address, id: testenv.Identity(t), loss: loss,
			inbox: &countingInbox{Store: inbox.NewMemory(nil)}, state: inbox.NewMemoryState(nil),
		}
		t.Cleanup(r.kill)
		return r
	}
	a, b = create("ws://a.example"), create("ws://b.example")
	a.peer, b.peer = b, a
	a.start()
	b.start()
	time.Sleep(10 * time.Second) // until they have linked
	return a, b
}

func (r *meshRelay) start() {
	logger, peerKey := slog.New(slog.DiscardHandler), r.peer.id.Public()
	m := mesh.New(&mesh.Config{
		Identity: r.id, Advertise: r.address, State: r.state, Logger: logger,
		Peers: []mesh.Peer{{Address: r.peer.address, Key: &peerKey}},
		Dial: func(ctx context.Context, _ string, _ *net.Dialer) (transport.Conn, error) {
			conn, err := r.peer.dial(ctx)
			if err == nil {
				r.mu.Lock()
				defer r.mu.Unlock()
				r.conns = append(r.conns, conn)
			}
			return conn, err
		},
	})
	srv := &relay.Server{Inbox: r.inbox, State: r.state, Mesh: m, Logger: logger}
	dialect := brep.Dialect{Identity: r.id, Mesh: m, Advertise: r.address}
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() { _ = m.Run(ctx, srv) })
	r.mu.Lock()
	defer r.mu.Unlock()
	r.serve = func(c transport.Conn) { wg.Go(func() { _ = srv.ServeConn(ctx, c, dialect) }) }
	r.stop = func() {
		_ = srv.Close()
		cancel()
		wg.Wait()
	}
}

func (r *meshRelay) dial(context.Context) (transport.Conn, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.serve == nil {
		return nil, net.ErrClosed
	}
	near, far := pipe.New()
	r.conns = append(r.conns, far)
	r.serve(lossyConn{far, r.loss})
	return lossyConn{near, r.loss}, nil
}

// kill cuts all connections first, so that the relay can neither say goodbye nor empty its queues.
func (r *meshRelay) kill() {
	r.mu.Lock()
	conns, stop := r.conns, r.stop
	r.conns, r.serve = nil, nil
	r.mu.Unlock()
	for _, c := range conns {
		_ = c.Close(0, "")
	}
	stop()
}

func (r *meshRelay) restart() {
	r.kill()
	time.Sleep(3 * time.Second)
	r.start()
}

// join logs a client in at r.
func (r *meshRelay) join(id *crypto.Identity, secondary bool) *channel.Mux {
	c, err := client.New(r.t.Context(), &client.Config{Identity: id, Dial: r.dial, Secondary: secondary, Logger: slog.New(slog.DiscardHandler)})
	require.NoError(r.t, err)
	r.t.Cleanup(func() { _ = c.Close() })
	return channel.New(c, nil)
}
