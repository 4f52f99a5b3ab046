package netconn

import "net/netip"

// A Scope says where an IP address leads. It decides whether others may make us connect to it.
type Scope int

// The scopes of addresses, from the narrowest to the widest.
const (
	Reserved      Scope = iota // unspecified, link-local, multicast, unassigned, or a cloud's metadata service
	Loopback                   // this machine
	Private                    // another machine in each network
	Documentation              // not routed on the Internet
	Public
)

// scopes is searched in order. Clouds serve their metadata at link-local addresses, but Azure also at a
// public one, and Amazon and Alibaba at private ones.
var scopes = [...][]netip.Prefix{
	Reserved: prefixes("0.0.0.0/8", "169.254.0.0/16", "192.0.0.0/24", "192.88.99.0/24", "224.0.0.0/3",
		"168.63.129.16/32", "100.100.100.200/32", "fd00:ec2::/32", "2001::/23"),
	Loopback:      prefixes("127.0.0.0/8", "::1/128"),
	Private:       prefixes("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/10", "198.18.0.0/15", "fc00::/7"),
	Documentation: prefixes("192.0.2.0/24", "198.51.100.0/24", "203.0.113.0/24", "2001:db8::/32", "3fff::/20"),
	Public:        prefixes("0.0.0.0/0", "2000::/3"),
}

var nat64, sixToFour = netip.MustParsePrefix("64:ff9b::/96"), netip.MustParsePrefix("2002::/16")

func prefixes(all ...string) (ps []netip.Prefix) {
	for _, s := range all {
		ps = append(ps, netip.MustParsePrefix(s))
	}
	return ps
}

// ScopeOf returns the scope of ip. The mapped, 6to4 and NAT64 forms of an IPv4 address have the scope of that
// address. An address with a zone is Reserved.
func ScopeOf(ip netip.Addr) Scope {
	if ip.Zone() != "" {
		return Reserved
	}
	switch b := ip.As16(); {
	case ip.Is4In6(), nat64.Contains(ip):
		ip = netip.AddrFrom4([4]byte(b[12:]))
	case sixToFour.Contains(ip):
		ip = netip.AddrFrom4([4]byte(b[2:6]))
	}
	for scope, networks := range scopes {
		for _, p := range networks {
			if p.Contains(ip) {
				return Scope(scope)
			}
		}
	}
	return Reserved
}
