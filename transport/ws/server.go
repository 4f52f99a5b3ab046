package ws

import (
	"cmp"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
	"sync"

	"github.com/gorilla/websocket"

	"github.com/sotto-relay/sotto/internal/httpconn"
	"github.com/sotto-relay/sotto/internal/netconn"
	"github.com/sotto-relay/sotto/internal/stream"
	"github.com/sotto-relay/sotto/transport"
)

// Options are for a Handler. The zero value is safe on the open internet.
type Options struct {
	ConnOptions

	// Origins, if not empty, are the origins that browsers may connect from, as
	// "https://example.org" or "http://example.org:8080". They match the
	// Origin header by scheme, host (in any case) and port. One without a scheme
	// matches none, and there are no wildcards. A request without the header, as
	// programs send it, is let in: it is not a browser's.
	//
	// Set it if cookies authenticate connections, or any site could connect in a user's name.
	Origins []string

	// Subprotocols lists the server's subprotocols in order of preference. The first
	// one that the client also offers is selected; if there is none, none is.
	Subprotocols []string

	// TrustedProxies are believed what they say of their clients, in
	// X-Forwarded-For: RemoteAddr of the Conn is then the last address there that
	// is not of a trusted proxy, with port 0 if none is named. From all others
	// the header means nothing. No other header of the kind is looked at.
	TrustedProxies []netip.Prefix

	// Logger is told once if HTTP middleware prevents upgrades, and once if a page of another host
	// connects with a cookie while Origins is empty. If nil, [slog.Default] is used.
	Logger *slog.Logger
}

// Handler returns a handler that upgrades requests and gives the connections to
// h, each on a goroutine of its own. It may be mounted at any path of any mux;
// o may be nil.
//
// A request that is no upgrade to RFC 6455 over HTTP/1.1 is refused. The
// compression extension is never agreed to. How long a client may take to send
// its request, and how long it may be, is the http.Server's to bound
// (ReadHeaderTimeout, MaxHeaderBytes).
//
// A handler that is a [transport.Admitter] is asked before the upgrade, and what
// it would turn away is answered 503 with Retry-After. The token that a request
// presents (Authorization: Bearer, or access_token in the query) is the Conn's
// value for [transport.TokenKey], and the values of its context are those of
// [transport.ContextKey].
//
// Middleware that wraps the ResponseWriter must have an Unwrap or Hijack method, or
// embed the http.ResponseWriter.
//
// The Conn is a [transport.TryWriter], a [transport.Batcher] and a [transport.Parker]. The goroutine
// and the buffers of net/http are let go before h is called; so a panic in h is
// not recovered.
func Handler(h transport.Handler, o *Options) http.Handler {
	if o == nil {
		o = &Options{}
	}
	s := &server{handler: h, options: o.ConnOptions.withDefaults(), trusted: o.TrustedProxies, log: o.Logger}
	s.upgrader = websocket.Upgrader{
		ReadBufferSize:  1,              // gorilla only shakes hands: nothing is read through it,
		WriteBufferPool: new(sync.Pool), // nor written
		Subprotocols:    o.Subprotocols,
		CheckOrigin:     func(*http.Request) bool { return true }, // done before
	}
	if len(o.Origins) > 0 {
		s.origins = make(map[string]bool)
		for _, origin := range o.Origins {
			if o, ok := normalOrigin(origin); ok {
				s.origins[o] = true
			}
		}
	}
	return s
}

type server struct {
	handler  transport.Handler
	options  ConnOptions
	upgrader websocket.Upgrader
	origins  map[string]bool // nil: any
	trusted  []netip.Prefix
	pools    stream.Pools

	log                     *slog.Logger // may be nil
	logHidden, logCrossSite sync.Once
}

func (s *server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.ProtoMajor != 1 || r.ProtoMinor == 0 {
		http.Error(w, "a WebSocket needs HTTP/1.1", http.StatusHTTPVersionNotSupported)
		return
	}
	if status := s.checkOrigin(r.Header["Origin"]); status != http.StatusOK {
		http.Error(w, "origin not allowed", status)
		return
	}
	if a, ok := s.handler.(transport.Admitter); ok {
		remote := peerAddr(r)
		if client := netconn.Forwarded(remote, r.Header["X-Forwarded-For"], s.trusted); client != nil {
			remote = client
		}
		if a.Admit(remote) != nil {
			w.Header().Set("Retry-After", "1")
			http.Error(w, "try again later", http.StatusServiceUnavailable)
			return
		}
	}
	var held heldResponse
	if held.ResponseWriter = httpconn.Hijackable(w); held.ResponseWriter != nil {
		w = &held
	} else if websocket.IsWebSocketUpgrade(r) {
		s.logHidden.Do(func() {
			cmp.Or(s.log, slog.Default()).Error("ws: cannot accept WebSockets, because HTTP middleware hides the connection",
				"writer", fmt.Sprintf("%T", w), "remedy", httpconn.Remedy)
		})
		http.Error(w, "HTTP middleware on the server prevents WebSockets; see its log", http.StatusInternalServerError)
		return
	}
	g, err := s.upgrader.Upgrade(w, r, nil)
	if err != nil {
		return // the client was answered
	}
	if s.origins == nil && hasCrossSiteCookie(r) {
		s.logCrossSite.Do(func() {
			cmp.Or(s.log, slog.Default()).Warn("ws: a page of another host has connected with a cookie, so any site could use a "+
				"login by cookie; list your own pages in Origins, or with sotto serve --origin",
				"origin", fmt.Sprintf("%.256s", r.Header.Get("Origin")))
		})
	}
	c := newConn(held.conn.Conn, false, &s.options, &s.pools, nil)
	c.writeFirst(held.conn.written)
	c.proto = g.Subprotocol()
	c.remote = netconn.Forwarded(held.conn.RemoteAddr(), r.Header["X-Forwarded-For"], s.trusted)
	c.request.Keep(r)
	c.values = httpconn.Values(r.Context())
	go s.handler.HandleConn(c)
}

// peerAddr is the network address that a request came from, nil if that is none
// of IP.
func peerAddr(r *http.Request) net.Addr {
	a, err := netip.ParseAddrPort(r.RemoteAddr)
	if err != nil {
		return nil
	}
	return net.TCPAddrFromAddrPort(a)
}

func (s *server) checkOrigin(values []string) (status int) {
	switch {
	case len(values) > 1:
		return http.StatusBadRequest
	case len(values) == 0 || s.origins == nil:
		return http.StatusOK
	}
	if o, ok := normalOrigin(values[0]); !ok || !s.origins[o] {
		return http.StatusForbidden
	}
	return http.StatusOK
}

// hasCrossSiteCookie reports whether a browser has sent a cookie for a page of another host. Cookies ignore ports.
func hasCrossSiteCookie(r *http.Request) bool {
	origin := r.Header.Get("Origin")
	if origin == "" || r.Header.Get("Cookie") == "" {
		return false
	}
	page, err := url.Parse(origin)
	own := url.URL{Host: r.Host}
	return err != nil || !strings.EqualFold(page.Hostname(), own.Hostname())
}

// normalOrigin returns an origin (RFC 6454, section 6.2) in lower case with its
// port.
func normalOrigin(s string) (string, bool) {
	u, err := url.Parse(s)
	if err != nil || u.Hostname() == "" || u.User != nil || u.Path != "" || u.RawQuery != "" || u.Fragment != "" {
		return "", false
	}
	port := u.Port()
	if port == "" {
		switch u.Scheme {
		case "http":
			port = "80"
		case "https":
			port = "443"
		}
	}
	return u.Scheme + "://" + strings.ToLower(u.Hostname()) + ":" + port, true
}
