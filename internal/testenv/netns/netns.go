// Package netns builds small networks out of Linux network namespaces, with iproute2 and nftables.
//
// A network is a public segment, 198.51.100.0/24, with hosts on it and LANs behind NATs. Nothing
// connects it to the machine's own network. Its namespaces have no names: each belongs to a thread
// of this process, so they and the commands started in them end with the process, however it ends.
//
// One goroutine builds and closes a network. Any may use its hosts.
package netns

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"slices"
	"testing"
)

// ErrUnavailable reports that the system, a tool or the privilege is missing.
var ErrUnavailable = errors.New("network namespaces need Linux, root, iproute2 and nftables")

// A Network is a public segment and all that is attached to it.
type Network struct {
	public  segment
	closers []func()
}

// New returns a network without hosts.
func New() (*Network, error) {
	for _, name := range []string{"ip", "tc", "nft"} {
		if _, err := tool(name); err != nil {
			return nil, fmt.Errorf("%w: %w", ErrUnavailable, err)
		}
	}
	n := new(Network)
	var err error
	if n.public, err = n.newSegment(netip.MustParseAddr("198.51.100.0")); err != nil {
		n.Close()
		return nil, err
	}
	return n, nil
}

// ForTest returns a network that is closed when the test ends. If namespaces are unavailable it
// skips the test, or fails it if SOTTO_REQUIRE_TOOLS is set.
func ForTest(t testing.TB) *Network {
	t.Helper()
	n, err := New()
	if errors.Is(err, ErrUnavailable) && os.Getenv("SOTTO_REQUIRE_TOOLS") == "" {
		t.Skip(err)
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(n.Close)
	return n
}

// Close removes the network and kills the commands that were started in it.
func (n *Network) Close() {
	for _, stop := range slices.Backward(n.closers) {
		stop()
	}
	n.closers = nil
}

// Host adds a host to the public segment. Such hosts reach each other as on one LAN.
func (n *Network) Host() (*Host, error) { return n.newHost(&n.public) }

// A NAT says how a router maps ports, and what it does with packets that belong to no mapping.
type NAT int

const (
	Drop   NAT = iota // preserves ports and drops unexpected packets
	Reset             // preserves ports and answers unexpected packets with a reset
	Random            // chooses a random port for each connection and drops unexpected packets
)

func (nat NAT) rules() string {
	ports, unexpected := "", "drop"
	switch nat {
	case Reset:
		unexpected = "accept" // nothing listens on the router, so its kernel sends the reset
	case Random:
		ports = "fully-random"
	}
	return fmt.Sprintf(`table ip router {
		chain outgoing { type nat hook postrouting priority srcnat; oifname eth0 masquerade %s; }
		chain incoming { type filter hook input priority filter; iifname eth0 %s; }
	}`, ports, unexpected)
}

// A LAN is a private segment, a /24 in 192.168.0.0/16, behind a router.
type LAN struct {
	network         *Network
	private         segment
	gateway, public netip.Addr // of the router
}

// LAN adds a router, which uplink joins to the public segment.
func (n *Network) LAN(nat NAT, uplink Link) (*LAN, error) {
	l := &LAN{network: n, public: n.public.nextAddr()}
	var err error
	if l.private, err = n.newSegment(netip.AddrFrom4([4]byte{192, 168, l.public.As4()[3], 0})); err != nil {
		return nil, err
	}
	l.gateway = l.private.nextAddr()
	router := l.private.bridge
	if err := n.attach(router, &n.public, l.public, uplink); err != nil {
		return nil, err
	}
	return l, errors.Join(
		router.ip("address add %s/24 dev br0", l.gateway),
		router.Do(func() error { return os.WriteFile("/proc/sys/net/ipv4/ip_forward", []byte("1"), 0) }),
		router.nft(nat.rules()),
	)
}

// Host adds a host to the LAN.
func (l *LAN) Host() (*Host, error) {
	h, err := l.network.newHost(&l.private)
	if err != nil {
		return nil, err
	}
	h.Public = l.public
	return h, h.ip("route add default via %s", l.gateway)
}

// A segment is a /24 on the bridge br0 of a namespace.
type segment struct {
	bridge *namespace
	last   netip.Addr // the last address in use
}

func (n *Network) newSegment(base netip.Addr) (segment, error) {
	ns, err := n.newNamespace()
	if err != nil {
		return segment{}, err
	}
	return segment{ns, base}, ns.ip("link add br0 up type bridge")
}

func (s *segment) nextAddr() netip.Addr {
	s.last = s.last.Next()
	return s.last
}
