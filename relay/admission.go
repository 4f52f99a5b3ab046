package relay

import (
	"net"
	"net/netip"
	"time"

	"github.com/sotto-relay/sotto/relay/internal/admit"
)

// Source returns the prefix under which limits and blocks apply to a remote address: the /32
// of an IPv4 address or the /64 of an IPv6 address. For media without IP addresses the
// prefix is invalid, and per-source connection limits and blocks do not apply.
func Source(a net.Addr) netip.Prefix {
	var ip netip.Addr
	switch a := a.(type) {
	case *net.TCPAddr:
		ip = a.AddrPort().Addr()
	case *net.UDPAddr:
		ip = a.AddrPort().Addr()
	case nil:
	default:
		ap, err := netip.ParseAddrPort(a.String())
		if err != nil {
			return netip.Prefix{}
		}
		ip = ap.Addr()
	}
	ip = ip.Unmap().WithZone("")
	bits := 32
	if ip.Is6() {
		bits = 64
	}
	p, _ := ip.Prefix(bits)
	return p
}

// unmapped returns a prefix of IPv4-mapped IPv6 addresses as one of IPv4.
func unmapped(p netip.Prefix) netip.Prefix {
	if a := p.Addr(); a.Is4In6() && p.Bits() >= 96 {
		return netip.PrefixFrom(a.Unmap(), p.Bits()-96)
	}
	return p
}

// Block rejects connections from the prefix p for the duration d, closes the existing ones
// as [Server.Kick] does, and returns their number. If d is zero or negative, it lifts the
// block on exactly that prefix.
func (s *Server) Block(p netip.Prefix, d time.Duration) int {
	s.init()
	p = unmapped(p).Masked()
	if s.admission.Block(p, d); d <= 0 {
		return 0
	}
	return s.Kick(Match{Source: p}, admit.Blocked())
}
