package peering

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"strings"
	"syscall"
	"time"
)

const (
	maxAddress  = 255
	dialTimeout = 10 * time.Second
)

// CheckAddress returns an error if address must not be dialled, as far as can be determined
// without resolving it. mesh.CheckAddress documents the rules.
func CheckAddress(address string, private bool) error {
	if len(address) > maxAddress {
		return errors.New("mesh: address longer than 255 bytes")
	}
	u, err := url.Parse(address)
	switch {
	case err != nil:
		return errors.New("mesh: address is not a URL")
	case u.Scheme != "ws" && u.Scheme != "wss":
		return errors.New("mesh: address must begin with ws:// or wss://")
	case u.User != nil || u.Opaque != "" || strings.Contains(address, "#"):
		return errors.New("mesh: address must not contain a user name or a fragment")
	case u.Port() == "0" || strings.HasSuffix(u.Host, ":"):
		return errors.New("mesh: address has an empty or zero port")
	}
	return checkHost(u.Hostname(), private)
}

// checkHost also rejects names that resolvers and browsers read as IP addresses.
func checkHost(host string, private bool) error {
	if ip, err := netip.ParseAddr(host); err == nil {
		return checkIP(ip, private)
	}
	labels := strings.Split(strings.ToLower(host), ".")
	for _, l := range labels {
		if l == "" || strings.HasPrefix(l, "xn--") || strings.ContainsFunc(l, notInName) {
			return fmt.Errorf("mesh: invalid host %q; use an ASCII name or an IP address in standard notation", host)
		}
	}
	switch last := labels[len(labels)-1]; {
	case last[0] >= '0' && last[0] <= '9': // 127.1, 0x7f000001, 017700000001, 2130706433
		return fmt.Errorf("mesh: invalid host %q; use an ASCII name or an IP address in standard notation", host)
	case last == "localhost" && !private:
		return errPrivate
	}
	return nil
}

func notInName(r rune) bool {
	return (r < 'a' || r > 'z') && (r < '0' || r > '9') && r != '-' && r != '_'
}

var (
	errPrivate  = errors.New("mesh: address is in a private network; allow private addresses to link with it")
	errReserved = errors.New("mesh: link-local, multicast and reserved addresses cannot be dialled")
)

func prefixes(all ...string) (ps []netip.Prefix) {
	for _, s := range all {
		ps = append(ps, netip.MustParsePrefix(s))
	}
	return ps
}

// privateNetworks returns the networks that the operator may allow.
func privateNetworks() []netip.Prefix {
	return prefixes("127.0.0.0/8", "10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/10",
		"198.18.0.0/15", "::1/128", "fc00::/7")
}

// reservedNetworks returns the networks that are never dialled: unspecified, link-local (where
// clouds serve their metadata), multicast, documentation and reserved addresses. Azure also serves
// metadata at a public address, and Amazon and Alibaba at private ones.
func reservedNetworks() []netip.Prefix {
	return prefixes("0.0.0.0/8", "169.254.0.0/16", "192.0.0.0/24", "192.0.2.0/24", "192.88.99.0/24",
		"198.51.100.0/24", "203.0.113.0/24", "224.0.0.0/3", "168.63.129.16/32", "100.100.100.200/32",
		"fd00:ec2::/32", "2001::/23", "2001:db8::/32", "3fff::/20")
}

// checkIP rejects an address that other relays must not make us dial, including its mapped,
// 6to4 and NAT64 forms.
func checkIP(ip netip.Addr, private bool) error {
	if ip.Zone() != "" {
		return errReserved
	}
	ip = embedded(ip.Unmap())
	for _, p := range reservedNetworks() {
		if p.Contains(ip) {
			return errReserved
		}
	}
	for _, p := range privateNetworks() {
		switch {
		case p.Contains(ip) && private:
			return nil
		case p.Contains(ip):
			return errPrivate
		}
	}
	if ip.Is6() && ip.As16()[0]>>5 != 1 { // 2000::/3 is all that is routed
		return errReserved
	}
	return nil
}

// embedded returns the IPv4 address that packets to ip end at, if ip is an IPv6
// address with one in it.
func embedded(ip netip.Addr) netip.Addr {
	b := ip.As16()
	switch {
	case netip.MustParsePrefix("64:ff9b::/96").Contains(ip):
		return netip.AddrFrom4([4]byte(b[12:]))
	case netip.MustParsePrefix("2002::/16").Contains(ip):
		return netip.AddrFrom4([4]byte(b[2:6]))
	}
	return ip
}

// guarded returns a dialer that checks each IP address just before it connects, so that a name
// cannot resolve to another address after the check.
func guarded(private bool) *net.Dialer {
	return &net.Dialer{
		Timeout: dialTimeout,
		Control: func(_, address string, _ syscall.RawConn) error {
			ap, err := netip.ParseAddrPort(address)
			if err != nil {
				return errReserved
			}
			return checkIP(ap.Addr(), private)
		},
	}
}
