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

	"github.com/sotto-relay/sotto/internal/netconn"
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

// checkIP rejects an address that other relays must not make us dial. The operator may allow private ones.
func checkIP(ip netip.Addr, private bool) error {
	switch scope := netconn.ScopeOf(ip); {
	case scope == netconn.Reserved, scope == netconn.Documentation:
		return errReserved
	case scope != netconn.Public && !private:
		return errPrivate
	}
	return nil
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
