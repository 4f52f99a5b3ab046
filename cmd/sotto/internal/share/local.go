package share

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"regexp"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/dialect/brep"
	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/tcp"
)

// maxLocalConnections bounds the connections to an embedded relay. One address may have a quarter.
const maxLocalConnections = 64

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
	srv, dialect := newLocalServer(), brep.Dialect{Identity: id, RequireV2: true, SealedOnly: true, Keepalive: 5 * time.Second}
	go func() { _ = srv.Serve(tcp.NewListener(l, dialect.Framing(), nil), dialect) }() // until Close
	o.Account = &account.Account{
		Remote: remote, Console: o.Console, Temporary: true, AnyRelayKey: true, Direct: o.Direct,
		Dial: func(context.Context) (transport.Conn, error) { return srv.Dial(dialect), nil },
	}
	return func() {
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
		all := append(networkAddresses(), netip.AddrFrom4([4]byte{127, 0, 0, 1}))
		if ip = all[0]; len(all) > 2 && all[1].Is4() {
			o.Console.Warnf("the code has the address %v; if the other side cannot reach that, choose another with --listen, such as %v", ip, all[1])
		}
	}
	return l, netip.AddrPortFrom(ip, bound.Port()), nil
}

// virtualInterface matches the usual names of the interfaces of containers, virtual machines and VPNs.
var virtualInterface = regexp.MustCompile(`^(docker|br-|veth|virbr|lx[cd]br|cni|podman|vmnet|vbox|bridge|tailscale|zt|vEthernet|VMware|VirtualBox)`)

// networkAddresses returns the addresses at which other machines may reach this one, the likeliest first.
func networkAddresses() []netip.Addr {
	var ranked [4][]netip.Addr
	interfaces, _ := net.Interfaces() // without any, the caller uses loopback
	for _, in := range interfaces {
		addresses, _ := in.Addrs()
		for _, a := range addresses {
			prefix, err := netip.ParsePrefix(a.String())
			ip, rank := prefix.Addr(), 0
			if err != nil || in.Flags&net.FlagRunning == 0 || in.Flags&net.FlagLoopback != 0 || !ip.IsGlobalUnicast() && !ip.Is4() {
				continue
			}
			if in.Flags&net.FlagPointToPoint != 0 || virtualInterface.MatchString(in.Name) || ip.IsLinkLocalUnicast() {
				rank += 2
			}
			if ip.Is6() {
				rank++
			}
			ranked[rank] = append(ranked[rank], ip)
		}
	}
	return slices.Concat(ranked[:]...)
}
