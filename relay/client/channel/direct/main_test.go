package direct

import (
	"bytes"
	"context"
	"errors"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/client/channel"
	"github.com/sotto-relay/sotto/relay/relaytest"
)

func TestMain(m *testing.M) { testenv.Main(m) }

// A lan joins hosts in memory.
type lan struct {
	*relaytest.Network

	mu       sync.Mutex
	ports    map[netip.AddrPort]*relaytest.Listener
	opened   int              // ports, so far
	dialed   []netip.AddrPort // likewise
	firewall bool             // refuses new connections
}

func (l *lan) setFirewall(on bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.firewall = on
}

func (l *lan) dials() []netip.AddrPort {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.dialed)
}

func (l *lan) portsOpened() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.opened
}

// A host implements network.
type host struct {
	*lan
	subnet netip.Prefix
}

func (h host) subnets() []netip.Prefix { return []netip.Prefix{h.subnet} }

func (host) lookupIPv4(_ context.Context, name string) netip.Addr {
	return map[string]netip.Addr{"relay.example": netip.MustParseAddr("198.51.100.1")}[name]
}

func (h host) listen(context.Context) (port, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.opened++
	p := fakePort{relaytest.NewListener(), h.lan, netip.AddrPortFrom(h.subnet.Addr(), uint16(40000+h.opened))}
	h.ports[p.address] = p.Listener
	return p, nil
}

type fakePort struct {
	*relaytest.Listener
	lan     *lan
	address netip.AddrPort
}

func (p fakePort) number() uint16 { return p.address.Port() }

func (p fakePort) dial(ctx context.Context, to netip.AddrPort) (net.Conn, error) {
	p.lan.mu.Lock()
	p.lan.dialed = append(p.lan.dialed, to)
	l, firewall := p.lan.ports[to], p.lan.firewall
	p.lan.mu.Unlock()
	if l == nil || firewall {
		return nil, errors.New("connection refused")
	}
	conn, err := l.DialFrom(ctx, p.address.Addr())
	if err != nil {
		return nil, err
	}
	return addressedConn{p.lan.Stream(conn), to}, nil
}

type addressedConn struct {
	net.Conn
	remote netip.AddrPort
}

func (c addressedConn) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(c.remote) }

// A side is a client with a Mux, on a host.
type side struct {
	*relaytest.Peer
	host    host
	mux     *channel.Mux
	changes chan channel.Path
}

// open gives the side a Mux. If allow is nil, that has no Options.Direct.
func (s *side) open(t *testing.T, allow func(crypto.PublicKey) bool) {
	o := &channel.Options{MaxChannels: 2}
	if s.changes = make(chan channel.Path, 1000); allow != nil {
		o.Direct = newOn(s.host, allow, &Options{Changed: func(_ crypto.PublicKey, p channel.Path) { s.changes <- p }})
	}
	mux := channel.New(s.Client, o)
	s.mux = mux
	t.Cleanup(func() { mux.Close() })
}

// expect waits for the next change, which must be a path if want is nil.
func (s *side) expect(t *testing.T, want error) channel.Path {
	t.Helper()
	select {
	case p := <-s.changes:
		require.ErrorIs(t, p.Err, want)
		require.Equal(t, want == nil, p.Direct)
		return p
	case <-time.After(6 * time.Minute):
		panic("no change was reported")
	}
}

// A rig is a relay and a LAN. Alice dials Bob.
type rig struct {
	pair       *relaytest.Pair
	relay      *relaytest.Network
	lan        *lan
	alice, bob *side
	listener   *channel.Listener
}

const relayDelay = 10 * time.Millisecond

func inRig(t *testing.T, test func(*testing.T, *rig)) {
	synctest.Test(t, func(t *testing.T) { test(t, newRig(t, new(relaytest.PairOptions))) })
}

func newRig(t *testing.T, o *relaytest.PairOptions) *rig {
	r := &rig{
		relay: relaytest.NewNetwork(t, 0),
		lan:   &lan{Network: relaytest.NewNetwork(t, 0), ports: make(map[netip.AddrPort]*relaytest.Listener)},
	}
	both(r.relay, relaytest.Faults{Delay: relayDelay})
	both(r.lan.Network, relaytest.Faults{Delay: time.Millisecond})
	o.Network = r.relay
	r.pair = relaytest.NewPair(t, o)
	r.alice = &side{Peer: r.pair.Alice, host: host{r.lan, netip.MustParsePrefix("192.168.1.2/24")}}
	r.bob = &side{Peer: r.pair.Bob, host: host{r.lan, netip.MustParsePrefix("192.168.1.3/24")}}
	r.alice.open(t, channel.Allow(r.bob.Key()))
	r.bob.open(t, channel.Allow(r.alice.Key()))
	return r
}

func both(n *relaytest.Network, f relaytest.Faults) { n.Set(f, f) }

// connect returns both ends of a new channel.
func (r *rig) connect(t *testing.T) (a, b *channel.Channel) {
	var err error
	if r.listener == nil {
		r.listener, err = r.bob.mux.Listen(t.Context(), "test", channel.AllowAll)
		require.NoError(t, err)
	}
	a, err = r.alice.mux.Dial(t.Context(), r.bob.Key(), "test")
	require.NoError(t, err)
	b, err = r.listener.Accept(t.Context())
	require.NoError(t, err)
	return a, b
}

// connectDirectly is connect, and waits until both sides use a path.
func (r *rig) connectDirectly(t *testing.T) (a, b *channel.Channel) {
	a, b = r.connect(t)
	r.expectPath(t)
	return a, b
}

func (r *rig) expectPath(t *testing.T) {
	t.Helper()
	r.alice.expect(t, nil)
	r.bob.expect(t, nil)
}

// echo sends a message each way, and returns how long that took.
func echo(t *testing.T, a, b *channel.Channel) time.Duration {
	t.Helper()
	started := time.Now()
	for _, ends := range [][2]*channel.Channel{{a, b}, {b, a}} {
		require.NoError(t, ends[0].Send(t.Context(), []byte("hello")))
		message, err := ends[1].Receive(t.Context())
		require.NoError(t, err)
		require.Equal(t, "hello", string(message))
	}
	return time.Since(started)
}

// transfer starts to send size bytes. The result waits until they have arrived, and returns the longest pause.
func transfer(t *testing.T, from, to *channel.Channel, size int64) (wait func() time.Duration) {
	content := func() io.Reader { return io.LimitReader(rand.NewChaCha8([32]byte{}), size) }
	var running sync.WaitGroup
	var longest time.Duration
	running.Go(func() {
		_, err := io.Copy(from.NetConn(), content())
		assert.NoError(t, errors.Join(err, from.CloseWrite()))
	})
	running.Go(func() {
		expected, buf := content(), make([]byte, channel.MaxMessage)
		for {
			started := time.Now()
			message, err := to.Receive(t.Context())
			longest = max(longest, time.Since(started))
			n, _ := io.ReadFull(expected, buf[:max(len(message), 1)])
			if !assert.True(t, bytes.Equal(message, buf[:n]), "wrong or missing bytes; error %v", err) || err != nil {
				assert.Equal(t, io.EOF, err)
				return
			}
		}
	})
	return func() time.Duration {
		running.Wait()
		return longest
	}
}
