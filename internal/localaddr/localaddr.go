// Package localaddr lists this machine's IP addresses, ordered by how likely a nearby machine is to reach them.
// It sends no packets.
package localaddr

import (
	"cmp"
	"net"
	"net/netip"
	"regexp"
	"slices"

	"github.com/sotto-relay/sotto/internal/netconn"
)

// An Address is one of this machine's, with the length of its subnet's prefix.
type Address struct {
	Prefix netip.Prefix
	class  class
}

// IsInternal reports whether the address is known to lead only to this machine, its containers or its virtual machines.
func (a Address) IsInternal() bool { return a.class >= virtual }

// Ranked returns the addresses of the running interfaces, the likeliest first. It is empty if the system
// hides them. Of the reserved addresses it has only the link-local ones of IPv4, which need no zone.
func Ranked() []Address {
	var links []link
	interfaces, _ := net.Interfaces()
	for _, in := range interfaces {
		l := link{name: in.Name, flags: in.Flags}
		addresses, _ := in.Addrs()
		for _, a := range addresses {
			if p, err := netip.ParsePrefix(a.String()); err == nil {
				l.prefixes = append(l.prefixes, p)
			}
		}
		links = append(links, l)
	}
	return rank(links, defaultSources())
}

// defaultSources returns the source addresses of the default routes. Connecting a UDP socket makes the system
// choose a route without sending anything. The targets are for documentation, so they have no routes of their own.
func defaultSources() (sources []netip.Addr) {
	for _, target := range []string{"203.0.113.1:9", "[2001:db8:ffff::1]:9"} {
		if conn, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(netip.MustParseAddrPort(target))); err == nil {
			sources = append(sources, conn.LocalAddr().(*net.UDPAddr).AddrPort().Addr().Unmap())
			conn.Close()
		}
	}
	return sources
}

// A link is a network interface.
type link struct {
	name     string
	flags    net.Flags
	prefixes []netip.Prefix
}

// A class says where an address probably leads. The best comes first.
type class int

const (
	defaultNetwork class = iota // the local network that has a default route
	otherNetwork
	defaultTunnel // a VPN or a mobile network, which the machine next to this one is usually not in
	otherTunnel
	alias     // a further address of the same family on an interface; IPv6 may have many
	gateway   // the first address of its subnet, which a host takes on the bridges that it makes, whatever their names
	linkLocal // a network without a router, such as a cable between two machines
	virtual   // an interface that is named like one for containers or virtual machines
	loopback
)

var (
	// vpnName matches the VPNs that imitate Ethernet. The others cannot broadcast.
	vpnName     = regexp.MustCompile(`(?i)^(tap|zt|zerotier|feth|ham)|vpn`)
	virtualName = regexp.MustCompile(`^(docker|br-|veth|virbr|lx[cd]br|incusbr|cni|podman|tap|vmnet|vbox|bridge|vEthernet|VMware|VirtualBox)`)
)

// classify returns the class of one of the link's addresses, unless that is an alias.
func (l link) classify(p netip.Prefix, hasDefaultRoute bool) class {
	isTunnel := l.flags&net.FlagBroadcast == 0 || vpnName.MatchString(l.name)
	switch ip := p.Addr(); {
	case ip.IsLoopback(), l.flags&net.FlagLoopback != 0 && !hasDefaultRoute:
		return loopback
	case virtualName.MatchString(l.name) && !hasDefaultRoute:
		return virtual
	case ip.IsLinkLocalUnicast():
		return linkLocal
	case isTunnel && hasDefaultRoute:
		return defaultTunnel
	case isTunnel:
		return otherTunnel
	case hasDefaultRoute:
		return defaultNetwork
	case ip == p.Masked().Addr().Next():
		return gateway
	}
	return otherNetwork
}

// rank orders the addresses of links by class, then IPv4 before IPv6, and then as the system does.
// sources are those of the default routes.
func rank(links []link, sources []netip.Addr) []Address {
	var all []Address
	for _, l := range links {
		if l.flags&net.FlagRunning == 0 {
			continue
		}
		var routed, others []netip.Prefix
		for _, p := range l.prefixes {
			switch ip := p.Addr(); {
			case netconn.ScopeOf(ip) == netconn.Reserved && !(ip.Is4() && ip.IsLinkLocalUnicast()):
			case slices.Contains(sources, ip):
				routed = append(routed, p)
			default:
				others = append(others, p)
			}
		}
		hasFamily := make(map[bool]bool)
		for _, p := range slices.Concat(routed, others) {
			c, is4 := l.classify(p, len(routed) > 0), p.Addr().Is4()
			if hasFamily[is4] {
				c = max(c, alias)
			}
			hasFamily[is4] = hasFamily[is4] || c < alias
			all = append(all, Address{p, c})
		}
	}
	slices.SortStableFunc(all, func(a, b Address) int {
		return cmp.Or(cmp.Compare(a.class, b.class), cmp.Compare(a.Prefix.Addr().BitLen(), b.Prefix.Addr().BitLen()))
	})
	return all
}
