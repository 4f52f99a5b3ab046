package node

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/url"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/sotto-relay/sotto/internal/netconn"
	"github.com/sotto-relay/sotto/internal/stun"
	"github.com/sotto-relay/sotto/transport/proxyproto"
	"github.com/sotto-relay/sotto/transport/udp"
)

// A Listener is an address on which a Node listens.
type Listener struct {
	// URL has the form SCHEME://HOST:PORT. Without a host it means all addresses, and port 0
	// selects a free one. The schemes ws and wss serve the routes of [Node.Handler]; tcp, tls and
	// udp serve one dialect. A ws listener and a tcp listener for json may have the same address.
	//
	// The scheme stun answers STUN over TCP, which clients need for direct paths through NATs. Its
	// port is announced to them, so there can be only one, and it must not be behind a proxy. It
	// requires no token on a private relay. Policy and Trace see its connections as the dialect stun.
	URL string

	// Dialect is spoken on a tcp or tls listener (brep or json), and at the paths of a ws or wss
	// listener that name no dialect (brep, json or blind). The default is brep; udp speaks json.
	Dialect string

	// TLS is required for wss and tls, and not allowed otherwise. Package transport/certs makes
	// one from files or with ACME.
	TLS *tls.Config

	// SharePort makes port 0 mean the port of an earlier listener, where the two can share one.
	SharePort bool

	// Middleware, if not nil, wraps the handler of a ws or wss listener, for example to add pages.
	Middleware func(http.Handler) http.Handler
}

// dialectsOf lists the dialects that each scheme can speak, the default first.
var dialectsOf = map[string][]string{
	"ws": {"brep", "json", "blind"}, "wss": {"brep", "json", "blind"},
	"tcp": {"brep", "json"}, "tls": {"brep", "json"},
	"udp": {"json"}, "stun": {"stun"},
}

// A listener is a Listener with its sockets.
type listener struct {
	Listener
	scheme, address string

	stream  net.Listener     // nil for udp
	sockets []net.PacketConn // for udp; they share a port
	shared  bool             // stream is one of the two halves of a socket

	web       *http.Server  // for ws and wss
	datagrams *udp.Listener // for udp
}

func (l *listener) String() string { return l.scheme + "://" + l.address }

func (l *listener) isWeb() bool { return l.scheme == "ws" || l.scheme == "wss" }

func (l *listener) isSTUN() bool { return l.scheme == "stun" }

func parseListener(c Listener) (*listener, error) {
	u, err := url.Parse(strings.TrimSuffix(c.URL, "/"))
	if err != nil || dialectsOf[u.Scheme] == nil || u.Port() == "" || *u != (url.URL{Scheme: u.Scheme, Host: u.Host}) {
		return nil, errors.New("the URL must have the form SCHEME://HOST:PORT, with the scheme ws, wss, tcp, tls, udp or stun")
	}
	l := &listener{Listener: c, scheme: u.Scheme, address: u.Host}
	dialects, needsTLS := dialectsOf[l.scheme], l.scheme == "wss" || l.scheme == "tls"
	l.Dialect = cmp.Or(l.Dialect, dialects[0])
	switch {
	case !slices.Contains(dialects, l.Dialect):
		return nil, fmt.Errorf("%s:// speaks %s, not %q", l.scheme, strings.Join(dialects, ", "), l.Dialect)
	case needsTLS && (l.TLS == nil || len(l.TLS.Certificates) == 0 && l.TLS.GetCertificate == nil && l.TLS.GetConfigForClient == nil):
		return nil, fmt.Errorf("%s:// requires TLS, with a certificate", l.scheme)
	case !needsTLS && l.TLS != nil:
		return nil, fmt.Errorf("TLS is set, but %s:// is not encrypted; use wss:// or tls://", l.scheme)
	case l.Middleware != nil && !l.isWeb():
		return nil, errors.New("only ws:// and wss:// can have Middleware")
	case l.isSTUN() && runtime.GOOS == "android":
		return nil, stun.ErrAndroid
	}
	return l, nil
}

// openListeners opens all of c.Listeners, or none.
func openListeners(c *Config) ([]*listener, error) {
	listeners := make([]*listener, len(c.Listeners))
	for i := range listeners {
		var err error
		if listeners[i], err = parseListener(c.Listeners[i]); err != nil {
			return nil, fmt.Errorf("node: Config.Listeners[%d]: %w", i, err)
		}
		if listeners[i].isSTUN() && slices.ContainsFunc(listeners[:i], (*listener).isSTUN) {
			return nil, fmt.Errorf("node: Config.Listeners[%d]: there can be only one stun listener; without a host it serves all addresses", i)
		}
	}
	for i, l := range listeners {
		if err := l.open(c, listeners[:i]); err != nil {
			closeListeners(listeners[:i])
			return nil, &netconn.ListenError{URL: l.String(), IsSTUN: l.isSTUN(), Err: err}
		}
	}
	return listeners, nil
}

func closeListeners(listeners []*listener) {
	for _, l := range listeners {
		if l.stream != nil {
			_ = l.stream.Close()
		}
		for _, s := range l.sockets {
			_ = s.Close()
		}
	}
}

func (l *listener) open(c *Config, earlier []*listener) (err error) {
	if l.scheme == "udp" {
		return l.openUDP(earlier)
	}
	if slices.ContainsFunc(earlier, l.shareSocket) {
		return nil
	}
	if l.stream, err = net.Listen("tcp", l.address); err != nil {
		return err
	}
	if l.isSTUN() { // it has no TLS, and a proxy would hide the port that it reports
		return nil
	}
	if l.TLS == nil && !l.stream.Addr().(*net.TCPAddr).IP.IsLoopback() && len(c.TrustedProxies) == 0 {
		c.Logger.Warn("other machines reach this listener without TLS: put a proxy with TLS in front, or listen on wss:// or tls://", "listener", l.String())
	}
	if c.ProxyProtocol {
		l.stream = proxyproto.Listen(l.stream, &proxyproto.Options{Trusted: c.TrustedProxies, Refused: logRefused(c.Logger)})
	}
	return nil
}

func (l *listener) openUDP(earlier []*listener) (err error) {
	if l.SharePort && l.anyPort() && len(earlier) > 0 {
		host, _, _ := net.SplitHostPort(l.address)
		_, port, _ := net.SplitHostPort(earlier[0].addr().String())
		if l.sockets, err = udp.Listen(context.Background(), net.JoinHostPort(host, port), runtime.GOMAXPROCS(0)); err == nil {
			return nil
		}
	}
	l.sockets, err = udp.Listen(context.Background(), l.address, runtime.GOMAXPROCS(0))
	return err
}

func (l *listener) anyPort() bool { return strings.HasSuffix(l.address, ":0") }

// shareSocket lets a WebSocket listener and a json stream with the same address use one socket, and
// reports whether l and open are such a pair. The length of a json message begins with a zero byte,
// which an HTTP request cannot.
func (l *listener) shareSocket(open *listener) bool {
	web, json := open, l
	if l.isWeb() {
		web, json = l, open
	}
	sameAddress := l.address == open.address && (l.SharePort || !l.anyPort())
	if !sameAddress || open.shared || web.scheme != "ws" || json.scheme != "tcp" || json.Dialect != "json" {
		return false
	}
	json.stream, web.stream = netconn.Split(open.stream, time.Minute, func(first byte) bool { return first == 0 })
	l.shared, open.shared = true, true
	return true
}

func (l *listener) addr() net.Addr {
	if l.stream != nil {
		return l.stream.Addr()
	}
	return l.sockets[0].LocalAddr()
}

// boundURL returns the URL with the configured host, if there is one, and the actual port.
func (l *listener) boundURL() string {
	host, _, _ := net.SplitHostPort(l.address)
	boundHost, port, _ := net.SplitHostPort(l.addr().String())
	return l.scheme + "://" + net.JoinHostPort(cmp.Or(host, boundHost), port)
}

// logRefused logs connections that fail before they reach the relay.
func logRefused(log *slog.Logger) func(net.Addr, error) {
	return func(_ net.Addr, err error) { log.Debug("connection refused", "err", err) }
}
