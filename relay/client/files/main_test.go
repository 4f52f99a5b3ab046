package files

import (
	"bytes"
	"context"
	"errors"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/netip"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/blob"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/dialect/brep"
	"github.com/sotto-relay/sotto/relay/relaytest"
	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/pipe"
)

func TestMain(m *testing.M) { testenv.Main(m) }

const (
	day = 24 * time.Hour
	mib = 1 << 20
)

var quiet = slog.New(slog.DiscardHandler)

// A world is a relay that can be restarted.
type world struct {
	*testing.T
	store     *faultyStore
	state     inbox.State
	limits    relay.Limits
	dialect   brep.Dialect
	configure func(*relay.Server)
	server    atomic.Pointer[relay.Server]
	random    *rand.Rand
	people    []*person
}

// inWorld runs a test in a synctest bubble. prepare may be nil.
func inWorld(t *testing.T, prepare, test func(*world)) {
	synctest.Test(t, func(t *testing.T) {
		w := &world{T: t, store: new(faultyStore), state: inbox.NewMemoryState(nil), random: testenv.Rand(t)}
		w.dialect.Identity = testenv.Identity(t)
		if prepare != nil {
			prepare(w)
		}
		w.start()
		test(w)
	})
}

func (w *world) start() {
	server := &relay.Server{Files: w.store, State: w.state, Limits: w.limits, Logger: quiet}
	if w.configure != nil {
		w.configure(server)
	}
	w.server.Store(server)
	w.Cleanup(func() { _ = server.Close() })
}

// restart stops the relay for some time, and lets it run its first pass afterwards.
func (w *world) restart(after time.Duration) {
	for _, p := range w.people {
		p.Close()
	}
	_ = w.server.Load().Close()
	time.Sleep(after)
	w.start()
	w.person(0)
	time.Sleep(time.Minute + time.Second)
}

func (w *world) content(size int) []byte {
	b := make([]byte, size)
	_, _ = rand.NewChaCha8([32]byte{byte(w.random.Uint32()), byte(w.random.Uint32())}).Read(b)
	return b
}

// segments returns the names of all that the store has been given and still holds.
func (w *world) segments() (names []string) {
	synctest.Wait()
	if folder, ok, _ := w.state.Get(w.Context(), "file-folder", "v1"); ok {
		for s, err := range w.store.Memory.List(w.Context(), hexOf(folder)) {
			require.NoError(w, err)
			names = append(names, s.Name)
		}
	}
	return names
}

func (w *world) records() (n int) {
	synctest.Wait()
	for range w.state.Range(w.Context(), "files", "") {
		n++
	}
	return n
}

// A faultyStore is a blob.Store that can fail, hang, and say that it is nearly full.
type faultyStore struct {
	blob.Memory
	fault atomic.Pointer[func(context.Context) error] // for Put and Get
	free  atomic.Int64                                // zero if unknown

	loaded atomic.Int64 // bytes that Get was asked for
}

func (s *faultyStore) setFault(f func(context.Context) error) { s.fault.Store(&f) }

func (s *faultyStore) check(ctx context.Context) error {
	if f := s.fault.Load(); f != nil && *f != nil {
		return (*f)(ctx)
	}
	return nil
}

func (s *faultyStore) Put(ctx context.Context, name string, data []byte) error {
	if err := s.check(ctx); err != nil {
		return err
	}
	return s.Memory.Put(ctx, name, data)
}

func (s *faultyStore) Get(ctx context.Context, name string, offset int64, buf []byte) error {
	if err := s.check(ctx); err != nil {
		return err
	}
	s.loaded.Add(int64(len(buf)))
	return s.Memory.Get(ctx, name, offset, buf)
}

func (s *faultyStore) Durable() bool       { return true }
func (s *faultyStore) Free() (int64, bool) { return s.free.Load(), s.free.Load() != 0 }

func hang(ctx context.Context) error {
	<-ctx.Done()
	return ctx.Err()
}

// A person has a client, and a network of its own.
type person struct {
	*client.Client
	w       *world
	key     crypto.PublicKey
	network *relaytest.Network
}

type addressedConn struct {
	transport.Conn
	remote net.Addr
}

func (c addressedConn) RemoteAddr() net.Addr { return c.remote }

// person connects a new client from the address 192.0.2.host, or from none if host is zero.
func (w *world) person(host byte) *person {
	identity, relayKey := testenv.Identity(w), w.dialect.Identity.Public()
	p := &person{w: w, key: identity.Public(), network: relaytest.NewNetwork(w, w.random.Uint64()|1)}
	dial := func(context.Context) (transport.Conn, error) {
		near, far := pipe.New()
		if host != 0 {
			far = addressedConn{far, net.TCPAddrFromAddrPort(netip.AddrPortFrom(netip.AddrFrom4([4]byte{192, 0, 2, host}), 1))}
		}
		go func() { _ = w.server.Load().ServeConn(context.Background(), far, w.dialect) }()
		return near, nil
	}
	var err error
	p.Client, err = client.New(w.Context(), &client.Config{Identity: identity, Relay: &relayKey, Logger: quiet, Dial: p.network.Dialer(dial)})
	require.NoError(w, err)
	w.Cleanup(func() { p.Close() })
	w.people = append(w.people, p)
	synctest.Wait()
	return p
}

func (p *person) tryPut(content []byte) (Ref, error) {
	return Put(p.w.Context(), p.Client, bytes.NewReader(content), nil)
}

func (p *person) put(content []byte) Ref {
	p.w.Helper()
	ref, err := p.tryPut(content)
	require.NoError(p.w, err)
	return ref
}

func (p *person) tryGet(ref Ref) ([]byte, error) {
	f, err := Open(p.w.Context(), p.Client, ref)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(f)
}

func (p *person) expect(ref Ref, content []byte) {
	p.w.Helper()
	got, err := p.tryGet(ref)
	require.NoError(p.w, err)
	require.True(p.w, bytes.Equal(content, got), "got %d bytes that differ from the %d that were put", len(got), len(content))
}

// roundTrip returns how long the relay takes to answer a request of the client.
func (p *person) roundTrip() time.Duration {
	began := time.Now()
	_, err := p.Capabilities(p.w.Context())
	require.NoError(p.w, err)
	return time.Since(began)
}

// stream hides all methods of a reader but Read, so that its size is unknown.
func stream(content []byte) io.Reader { return struct{ io.Reader }{bytes.NewReader(content)} }

func requireRefusal(t testing.TB, err error, code frame.Code, text string) {
	t.Helper()
	refusal, ok := errors.AsType[*client.RefusedError](err)
	require.True(t, ok, "not a refusal: %v", err)
	require.Equal(t, code, refusal.Code, err)
	require.Contains(t, refusal.Reason, text)
}
