package share

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/localaddr"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/dialect/brep"
	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/tcp"
)

// maxLocalConnections bounds the connections to an embedded relay. One address may have a quarter.
const maxLocalConnections = 64

// quietWait is how long an embedded relay waits for its first connection before it mentions the firewall.
const quietWait = 10 * time.Second

// embedRelay starts a relay for one transfer, and points the account at it.
func (o *SendOptions) embedRelay() (stop func(), err error) {
	id, err := crypto.GenerateIdentity()
	if err != nil {
		return nil, err
	}
	l, address, err := o.listen()
	if err != nil {
		return nil, err
	}
	remote, err := account.ParseRemote("--listen", "tcp://"+address.String(), "")
	if err != nil {
		_ = l.Close()
		return nil, err
	}
	o.LoopbackRemedy = loopbackRemedy(l.Addr().(*net.TCPAddr).IP)
	watched := &watchedListener{Listener: l}
	stopWatching := o.watch(watched, address)
	srv, dialect := newLocalServer(), brep.Dialect{Identity: id, RequireV2: true, SealedOnly: true, Keepalive: 5 * time.Second}
	go func() { _ = srv.Serve(tcp.NewListener(watched, dialect.Framing(), nil), dialect) }() // Serve runs until Close.
	o.Account = &account.Account{
		Remote: remote, Console: o.Console, Temporary: true, AnyRelayKey: true, Direct: o.Direct,
		Dial: func(context.Context) (transport.Conn, error) { return srv.Dial(dialect), nil },
	}
	return func() {
		stopWatching()
		// Let the receiver leave first, so that it gets our last frames and reports no lost connection.
		for start := time.Now(); srv.Stats().Sessions > 0 && time.Since(start) < time.Second; {
			time.Sleep(5 * time.Millisecond)
		}
		_ = srv.Close()
	}, nil
}

// loopbackRemedy says how to get another address than loopback for a relay that is bound to ip.
func loopbackRemedy(ip net.IP) string {
	if ip.IsUnspecified() {
		return "this machine has no other address, so join the other side's network and start again"
	}
	return "for another machine, join its network and leave out --listen"
}

// newLocalServer returns a relay without rate limits that stores no mail, has no rooms or topics, and
// gives strangers little memory.
func newLocalServer() *relay.Server {
	srv := &relay.Server{
		Logger: slog.New(slog.DiscardHandler),
		Limits: relay.Limits{
			Unmetered: true, Unready: maxLocalConnections, TransitBytes: 32 << 20, StateBytes: 1 << 20,
			Dialects: map[string]relay.DialectLimits{"brep": {MessageBytes: 128 << 10, SourceConnections: maxLocalConnections / 4, Matches: 10}},
		},
	}
	denied := &relay.Refusal{Code: relay.CodeDenied, Reason: "this relay serves only one sotto share"}
	refuse := func(context.Context, relay.JoinInfo) error { return denied }
	srv.Policy = relay.Policy{
		Join: refuse, Subscribe: refuse,
		Publish: func(context.Context, relay.SendInfo) error { return denied },
		Connect: func(context.Context, relay.ConnInfo) error {
			if srv.Stats().Sessions > maxLocalConnections {
				return &relay.Refusal{Code: relay.CodeOverloaded, Reason: "too many connections"}
			}
			return nil
		},
	}
	return srv
}

// listen opens the relay's port, and returns the address for the code.
func (o *SendOptions) listen() (net.Listener, netip.AddrPort, error) {
	l, err := net.Listen("tcp", cmp.Or(o.Listen, ":0"))
	if err != nil {
		return nil, netip.AddrPort{}, fmt.Errorf("%w; choose another address with --listen", err)
	}
	bound := l.Addr().(*net.TCPAddr).AddrPort()
	ip := bound.Addr().Unmap().WithZone("")
	if ip.IsUnspecified() {
		ip = o.chooseAddress(localaddr.Ranked())
	}
	return l, netip.AddrPortFrom(ip, bound.Port()), nil
}

// chooseAddress returns the first of the ranked addresses, and tells the user if another one may be right.
func (o *SendOptions) chooseAddress(ranked []localaddr.Address) netip.Addr {
	if len(ranked) == 0 {
		return netip.AddrFrom4([4]byte{127, 0, 0, 1})
	}
	ip := ranked[0].Prefix.Addr()
	for _, other := range ranked[1:] {
		if other.Prefix.Addr().Is4() && !other.IsInternal() {
			o.Console.Warnf("the code has the address %v; if the other side cannot reach that, choose another with --listen, such as %v", ip, other.Prefix.Addr())
			break
		}
	}
	return ip
}

// A watchedListener notes whether anybody has connected.
type watchedListener struct {
	net.Listener
	reached atomic.Bool
}

func (l *watchedListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err == nil {
		l.reached.Store(true)
	}
	return conn, err
}

// watch advises the user for as long as nobody connects to l. That is the only sign of a firewall on this side.
func (o *SendOptions) watch(l *watchedListener, address netip.AddrPort) (stop func() bool) {
	o.IfUnvisited = func() string {
		if l.reached.Load() || address.Addr().IsLoopback() {
			return ""
		}
		return fmt.Sprintf("if the other side gets no connection, check that it is on the network of %v, and that this machine's firewall allows incoming TCP port %d; "+
			"--listen PORT chooses a fixed port, and --relay URL in place of --local needs no open port", address.Addr(), address.Port())
	}
	return time.AfterFunc(quietWait, func() {
		if advice := o.IfUnvisited(); advice != "" {
			o.Console.Warnf("nobody has connected yet; %s", advice)
		}
	}).Stop
}

// UnreachableRemedy returns advice for a receiver that cannot connect to the relay in its code. It is empty
// if that cannot be the relay of sotto share --local.
func UnreachableRemedy(r *account.Remote) string {
	switch address, err := netip.ParseAddrPort(r.URL.Host); {
	case err != nil || r.URL.Scheme != "tcp":
		return ""
	case r.IsLoopback():
		return "if the code is from sotto share --local, it works only on the sender's machine; ask for a new one if that command has ended"
	default:
		return fmt.Sprintf("if the code is from sotto share --local, the likely cause is a firewall on the sender's machine, or that you are on another network: "+
			"join the sender's network, and ask the sender to allow incoming TCP port %d or to use --relay in place of --local; ask for a new code if that command has ended", address.Port())
	}
}
