//go:build (long || medium) && unix

package cluster

import (
	"flag"
	"io"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/pgtest"
	"github.com/sotto-relay/sotto/internal/testenv/servetest"
	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/ws"
)

var rounds = flag.Int("rounds", 1, "how often each fault is repeated")

// underTraffic starts three nodes with a short lease, and a user on each.
func underTraffic(t *testing.T, urls []string) ([]*servetest.Process, *traffic) {
	nodes := servetest.StartCluster(t, urls, "--cluster-lease", "2s", "--limits", "off")
	return nodes, startTraffic(t, func(user int) transport.Dialer { return balanced(user, nodes) })
}

func TestKilledAndStoppedNodes(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	nodes, traffic := underTraffic(t, servetest.Thrice(pgtest.Shared(t).URL()))
	for range *rounds {
		for i, signal := range []syscall.Signal{syscall.SIGKILL, syscall.SIGKILL, syscall.SIGKILL, syscall.SIGTERM} {
			node := nodes[i%len(nodes)]
			node.End(signal)
			traffic.awaitProgress()
			node.Start()
		}
		traffic.awaitProgress()
	}
}

func TestFrozenNode(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	nodes, traffic := underTraffic(t, servetest.Thrice(pgtest.Shared(t).URL()))
	for round := range *rounds {
		frozen, other := nodes[round%3], nodes[(round+1)%3]
		id := testenv.Identity(t)
		before := servetest.Connect(t, id, ws.Dialer(frozen.URL(), nil))
		frozen.Signal(syscall.SIGSTOP)
		go before.Close()                                                 // the node does not see this
		_ = servetest.Connect(t, id, ws.Dialer(other.URL(), nil)).Close() // so this waits for its eviction
		frozen.Signal(syscall.SIGCONT)
		traffic.awaitProgress()
		frozen.AwaitReady()
	}
}

func TestLostCommitReplies(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	proxy := startProxy(t, pgtest.Shared(t).Addr())
	_, traffic := underTraffic(t, servetest.Thrice(pgtest.URL(proxy.listener.Addr().String())))
	for range 3 * *rounds {
		proxy.loseReplies(50 * time.Millisecond)
		traffic.awaitProgress()
	}
}

func TestDatabaseRestart(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	db := pgtest.New(t, nil)
	nodes, traffic := underTraffic(t, servetest.Thrice(db.URL()))
	for range *rounds {
		db.Crash(t)
		for _, node := range nodes {
			servetest.Eventually(t, "the node is not ready", func() bool { return node.Status("/readyz") == http.StatusServiceUnavailable })
			require.Equal(t, http.StatusOK, node.Status("/healthz"))
		}
		db.Start(t)
		traffic.awaitProgress()
	}
}

func TestStandbyPromotion(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	primary := pgtest.New(t, nil)
	standby := primary.Standby(t, true)
	_, traffic := underTraffic(t, servetest.Thrice(pgtest.URL(primary.Addr(), standby.Addr())))
	primary.Crash(t)
	standby.Promote(t)
	traffic.awaitProgress()
}

// A proxy forwards connections to the database.
type proxy struct {
	listener net.Listener
	deaf     atomic.Bool

	mu    sync.Mutex
	conns []net.Conn
}

func startProxy(t *testing.T, target string) *proxy {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	p := &proxy{listener: listener}
	var running sync.WaitGroup
	running.Go(func() {
		for {
			node, err := listener.Accept()
			if err != nil {
				return
			}
			db, err := net.Dial("tcp", target)
			if err != nil {
				node.Close()
				continue
			}
			p.mu.Lock()
			p.conns = append(p.conns, node, db)
			p.mu.Unlock()
			running.Go(func() { defer db.Close(); _, _ = io.Copy(db, node) })
			running.Go(func() { defer node.Close(); _, _ = io.Copy(replyWriter{node, p}, db) })
		}
	})
	t.Cleanup(func() {
		listener.Close()
		running.Wait()
	})
	return p
}

type replyWriter struct {
	node  io.Writer
	proxy *proxy
}

func (w replyWriter) Write(b []byte) (int, error) {
	if w.proxy.deaf.Load() {
		return len(b), nil
	}
	return w.node.Write(b)
}

// loseReplies lets the database work for d without passing on its answers, and then cuts all
// connections.
func (p *proxy) loseReplies(d time.Duration) {
	p.deaf.Store(true)
	time.Sleep(d)
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, c := range p.conns {
		c.Close()
	}
	p.conns = nil
	p.deaf.Store(false)
}
