package webpush

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/sotto-relay/sotto/internal/netconn"
	"github.com/sotto-relay/sotto/relay/internal/push"
)

var defaultPorts = map[string]string{"https": "443", "http": "80"}

// A guard keeps subscribers from making the relay reach the operator's internal hosts.
type guard struct {
	allowed []string // HOST:PORT, in lower case

	dial func(ctx context.Context, d *net.Dialer, network, address string) (net.Conn, error) // only tests replace it
}

func newGuard(allow []string) (*guard, error) {
	g := &guard{dial: func(ctx context.Context, d *net.Dialer, network, address string) (net.Conn, error) {
		return d.DialContext(ctx, network, address)
	}}
	for _, address := range allow {
		host, port, err := net.SplitHostPort(address)
		if n, _ := strconv.ParseUint(port, 10, 16); err != nil || host == "" || strings.Contains(host, "/") || n == 0 || strconv.Itoa(int(n)) != port {
			return nil, fmt.Errorf("an allowed endpoint must be HOST:PORT, such as ntfy.internal:8080, not %q", address)
		}
		g.allowed = append(g.allowed, strings.ToLower(address))
	}
	return g, nil
}

func (g *guard) allows(address string) bool {
	return slices.Contains(g.allowed, strings.ToLower(address))
}

// check refuses what can be told from the URL. Names are checked when they are dialed.
func (g *guard) check(u *url.URL) error {
	host, port := strings.ToLower(u.Hostname()), cmp.Or(u.Port(), defaultPorts[u.Scheme])
	ip, err := netip.ParseAddr(host)
	switch {
	case g.allows(net.JoinHostPort(host, port)):
		return nil
	case u.Scheme != "https" || port != "443", strings.HasSuffix("."+strings.TrimSuffix(host, "."), ".localhost"),
		err == nil && netconn.ScopeOf(ip) != netconn.Public:
		return push.ErrForbidden
	}
	return nil
}

// dialContext checks each address just before it connects, so that a name cannot resolve to another one after the check.
func (g *guard) dialContext(ctx context.Context, network, address string) (net.Conn, error) {
	d := &net.Dialer{Timeout: requestTimeout}
	if !g.allows(address) {
		d.Control = func(_, resolved string, _ syscall.RawConn) error {
			if ap, err := netip.ParseAddrPort(resolved); err != nil || netconn.ScopeOf(ap.Addr()) != netconn.Public {
				return push.ErrForbidden
			}
			return nil
		}
	}
	return g.dial(ctx, d, network, address)
}
