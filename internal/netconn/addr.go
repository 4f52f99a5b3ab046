package netconn

import (
	"net"
	"net/netip"
	"slices"
)

// Dialed describes a connection that a transport has dialed. Its zero value is the key for which the Value
// method of such a connection returns a *Dialed.
type Dialed struct {
	Host    string // a name or an IP address
	Proxied bool   // it was dialed through a proxy, or with the application's function, which may use one
}

// BareStream is the key for which the Value method of a connection returns true if its transport counts the bytes that
// it moves, but has no pings of its own.
type BareStream struct{}

// AddrOf returns the IP address in a, without a zone and IPv4 as such; the zero Addr
// if there is none, as in the address of a Unix socket.
func AddrOf(a net.Addr) netip.Addr {
	t, ok := a.(*net.TCPAddr)
	if !ok {
		return netip.Addr{}
	}
	return t.AddrPort().Addr().Unmap().WithZone("")
}

// InPrefixes says whether one of the prefixes, which may be of IPv4 in IPv6 form, holds
// an address as AddrOf returns it. None holds the zero Addr.
func InPrefixes(a netip.Addr, prefixes []netip.Prefix) bool {
	return slices.ContainsFunc(prefixes, func(p netip.Prefix) bool {
		if p.Addr().Is4In6() && p.Bits() >= 96 {
			p = netip.PrefixFrom(p.Addr().Unmap(), p.Bits()-96)
		}
		return p.Contains(a)
	})
}
