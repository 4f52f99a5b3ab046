package pools

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cluster/clustertest"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/faulty"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/node"
	"github.com/sotto-relay/sotto/relay/relaytest"
	"github.com/sotto-relay/sotto/transport"
)

func TestMain(m *testing.M) { testenv.Main(m) }

// A world is one relay or two nodes of a cluster, and a pool's identity.
type world struct {
	*testing.T
	limits   relay.DialectLimits
	calls    storeCalls // of the one relay
	database faulty.Database
	members  []*clustertest.Node // nil for one relay
	nodes    []atomic.Pointer[node.Node]
	pool     *crypto.Identity
	sender   *crypto.Identity
	clients  int

	hasSlowRelease bool // in a cluster

	mu   sync.Mutex
	runs []string // "text/attempt"
	log  strings.Builder
}

// inBoth runs a test at one relay and in a cluster.
func inBoth(t *testing.T, test func(*world)) {
	t.Run("one relay", func(t *testing.T) { atOneRelay(t, test) })
	t.Run("a cluster", func(t *testing.T) { inCluster(t, test) })
}

func atOneRelay(t *testing.T, test func(*world)) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorld(t, 1)
		w.database = faulty.NewDatabase(&w.calls)
		w.run(test)
	})
}

func inCluster(t *testing.T, test func(*world)) {
	synctest.Test(t, func(t *testing.T) {
		w, database := newWorld(t, 2), clustertest.New()
		w.members = []*clustertest.Node{database.Node(), database.Node()}
		w.run(test)
	})
}

func newWorld(t *testing.T, nodes int) *world {
	return &world{
		T: t, nodes: make([]atomic.Pointer[node.Node], nodes),
		pool: testenv.NumberedIdentity(100), sender: testenv.NumberedIdentity(101),
	}
}

func (w *world) run(test func(*world)) {
	for i := range w.nodes {
		w.start(i)
		w.Cleanup(func() { _ = w.nodes[i].Load().Close() })
	}
	test(w)
}

func (w *world) start(i int) {
	config := node.Config{Identity: testenv.NumberedIdentity(200), Logger: slog.New(slog.DiscardHandler)}
	config.Limits.Dialects = map[string]relay.DialectLimits{"brep": w.limits}
	if w.members != nil {
		config.Cluster = w.members[i]
		if w.hasSlowRelease {
			config.Cluster = slowReleaseNode{w.members[i]}
		}
	} else {
		config.Store = w.database
	}
	n, err := node.New(config)
	require.NoError(w, err)
	w.nodes[i].Store(n)
}

// restart shuts all nodes down in order, and starts them with the current limits.
func (w *world) restart() {
	for i := range w.nodes {
		require.NoError(w, w.nodes[i].Load().Shutdown(context.Background()))
		w.start(i)
	}
}

// crash restarts a node without letting it write anything more.
func (w *world) crash(i int) {
	if w.members != nil {
		w.members[i].Disconnect()
		_ = w.nodes[i].Load().Close()
		w.members[i].Reconnect()
	} else {
		w.calls.failing.Store(true)
		_ = w.nodes[i].Load().Close()
		w.calls.failing.Store(false)
	}
	time.Sleep(time.Millisecond)
	w.start(i)
}

func (w *world) server() *relay.Server { return w.nodes[0].Load().Server() }

func (w *world) stats(node int) relay.PoolStats {
	synctest.Wait()
	stats, err := w.nodes[node].Load().Server().PoolStats(w.Context())
	require.NoError(w, err)
	return stats
}

// stored returns the number of the pool's entries in a realm.
func (w *world) stored(realm relay.Realm) int {
	synctest.Wait()
	n, _, err := w.server().Inbox.Count(w.Context(), inbox.Address{Realm: realm, Name: relay.KeyAddress(w.pool.Public()).Name})
	require.NoError(w, err)
	return n
}

// items returns the number of items in a bucket of the State.
func (w *world) items(bucket string) (n int) {
	synctest.Wait()
	for _, err := range w.server().State.Range(w.Context(), bucket, "") {
		require.NoError(w, err)
		n++
	}
	return n
}

// storeCalls counts the calls of a store, and can make them fail.
type storeCalls struct {
	failing        atomic.Bool
	failingDeletes atomic.Bool
	misreporting   atomic.Bool  // puts take effect, and report a failure
	count          atomic.Int64 // excludes the calls of the periodic purge and of other parts
}

func (c *storeCalls) Enter(s faulty.Site, _ ...faulty.Mode) faulty.Mode {
	if s.Method == "Store.Entries" || s.Method == "Store.Put" || strings.HasPrefix(s.Detail, "pool-") {
		c.count.Add(1)
	}
	if c.failing.Load() || c.failingDeletes.Load() && s.Method == "Store.Delete" {
		return faulty.Once
	}
	if c.misreporting.Load() && s.Method == "Store.Put" {
		return faulty.AfterEffect
	}
	return faulty.Works
}

// A peer is a client with a link of its own.
type peer struct {
	*client.Client
	link   *relaytest.Network
	isDead atomic.Bool
}

// kill ends the client without a word to the relay.
func (p *peer) kill() {
	p.isDead.Store(true)
	p.link.Cut()
	synctest.Wait()
	_ = p.Close()
}

func (w *world) Write(line []byte) (int, error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.log.Write(line)
}

func (w *world) logged() string {
	synctest.Wait()
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.log.String()
}

// tryToConnect connects a client. It uses the nodes in turn.
func (w *world) tryToConnect(config client.Config) (*peer, error) {
	home := &w.nodes[w.clients%len(w.nodes)]
	w.clients++
	p := &peer{link: relaytest.NewNetwork(quiet{w.T}, 1)}
	config.Logger = slog.New(slog.NewTextHandler(w, nil))
	config.Dial = p.link.Dialer(func(ctx context.Context) (transport.Conn, error) {
		if p.isDead.Load() {
			return nil, net.ErrClosed
		}
		return home.Load().Dialer("brep")(ctx)
	})
	var err error
	p.Client, err = client.New(w.Context(), &config)
	if err == nil {
		w.Cleanup(func() { _ = p.Close() })
	}
	return p, err
}

// quiet hides the seeds of networks, which have no random faults here.
type quiet struct{ testing.TB }

func (quiet) Logf(string, ...any) {}

func (w *world) connect(config client.Config) *peer {
	w.Helper()
	p, err := w.tryToConnect(config)
	require.NoError(w, err)
	return p
}

func (w *world) producer() *peer {
	return w.connect(client.Config{Identity: testenv.NumberedIdentity(byte(w.clients + 1))})
}

// operator returns a client of the pool's identity that is not a worker.
func (w *world) operator() *peer { return w.connect(client.Config{Identity: w.pool, Secondary: true}) }

type handler = func(context.Context, *client.Letter) error

// worker starts a worker that records each run.
func (w *world) worker(f handler, options ...client.HandleOption) *peer {
	p := w.connect(client.Config{Identity: w.pool, Pool: true})
	go func() { _ = p.Handle(context.Background(), w.recording(f), options...) }()
	synctest.Wait()
	return p
}

func (w *world) recording(f handler) handler {
	return func(ctx context.Context, job *client.Letter) error {
		w.mu.Lock()
		w.runs = append(w.runs, fmt.Sprintf("%s/%d", job.Text(), job.Attempt))
		w.mu.Unlock()
		return f(ctx, job)
	}
}

// ran returns the runs since the previous call of ran.
func (w *world) ran() []string {
	synctest.Wait()
	w.mu.Lock()
	defer w.mu.Unlock()
	runs := slices.Clone(w.runs)
	w.runs = nil
	return runs
}

func (w *world) send(p *peer, texts ...string) {
	w.Helper()
	for _, text := range texts {
		_, err := p.Send(w.Context(), w.pool.Public(), client.Text(text))
		if !errors.Is(err, client.ErrDiscarded) { // a worker's notice can overtake the receipt
			require.NoError(w, err)
		}
	}
}

// await sends a job, and returns its result.
func (w *world) await(p *peer, text string, options ...client.SendOption) error {
	_, err := p.Send(w.Context(), w.pool.Public(), client.Text(text), append(options, client.Until(client.Read))...)
	return err
}

func (w *world) deadLetters(p *peer) (all []*client.Letter) {
	w.Helper()
	synctest.Wait()
	for dead, err := range p.DeadLetters(w.Context()) {
		require.NoError(w, err)
		all = append(all, dead)
	}
	return all
}

func numbered(prefix string, n int) (texts []string) {
	for i := range n {
		texts = append(texts, fmt.Sprint(prefix, i))
	}
	return texts
}

func succeed(context.Context, *client.Letter) error { return nil }
func fail(context.Context, *client.Letter) error    { return fmt.Errorf("out of stock") }

func hang(ctx context.Context, _ *client.Letter) error {
	<-ctx.Done()
	return ctx.Err()
}

func take(d time.Duration) handler {
	return func(ctx context.Context, _ *client.Letter) error {
		select {
		case <-time.After(d):
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// only returns a handler that applies f to the job with the given text, and finishes other jobs at once.
func only(text string, f handler) handler {
	return func(ctx context.Context, job *client.Letter) error {
		if job.Text() != text {
			return nil
		}
		return f(ctx, job)
	}
}
