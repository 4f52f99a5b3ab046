package ws

import (
	"cmp"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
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

	// Origins, if not empty, are the origins that browsers may connect from, as "https://example.org" or
	// "http://example.org:8080". They match the Origin header by scheme, host (in any case) and port. An
	// entry without a scheme matches nothing. "*" matches every origin, and there are no other wildcards.
	// A request without the header does not come from a browser, and is admitted.
	//
	// If it is empty, any page may connect without cookies. With a cookie, which may be a login,
	// the page's host must be that of the Host or X-Forwarded-Host header. Others get status 403.
	Origins []string

	// Subprotocols lists the server's subprotocols in order of preference. The first
	// one that the client also offers is selected; if there is none, none is.
	Subprotocols []string

	// TrustedProxies lists the proxies whose X-Forwarded-For header is trusted. For a request from such a
	// proxy, RemoteAddr of the Conn is the last address in the header that is not itself a trusted proxy,
	// with port 0 if the header names no port. The header is ignored in all other requests, and no similar
	// header is used.
	TrustedProxies []netip.Prefix

	// Logger is told once if HTTP middleware prevents upgrades, and once a minute if a page is
	// refused because of its cookie. If nil, [slog.Default] is used.
	Logger *slog.Logger
}

// Handler returns a handler that upgrades requests and gives the connections to
// h, each on a goroutine of its own. It may be mounted at any path of any mux;
// o may be nil.
//
// A request that is not a WebSocket upgrade over HTTP/1.1 is refused. Compression is never negotiated.
// Limit the duration and size of requests with ReadHeaderTimeout and MaxHeaderBytes of the
// http.Server.
//
// If h is a [transport.Admitter], it is asked before the upgrade. A request that it refuses gets
// status 503 with Retry-After. The token that a request presents (Authorization: Bearer, or
// access_token in the query) is the Conn's value for [transport.TokenKey], and the values of its
// context are those of [transport.ContextKey].
//
// Middleware that wraps the ResponseWriter must have an Unwrap or Hijack method, or
// embed the http.ResponseWriter.
//
// The Conn is a [transport.TryWriter], a [transport.Batcher] and a [transport.Parker]. The goroutine
// and the buffers of net/http are released before h is called, so a panic in h is not recovered.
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
	s.origins = httpconn.NewOrigins(o.Origins, o.Logger)
	return s
}

type server struct {
	handler  transport.Handler
	options  ConnOptions
	upgrader websocket.Upgrader
	origins  *httpconn.Origins
	trusted  []netip.Prefix
	pools    stream.Pools

	log       *slog.Logger // may be nil
	logHidden sync.Once
}

func (s *server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.ProtoMajor != 1 || r.ProtoMinor == 0 {
		http.Error(w, "a WebSocket needs HTTP/1.1", http.StatusHTTPVersionNotSupported)
		return
	}
	if status, reason := s.checkOrigin(r); status != http.StatusOK {
		http.Error(w, reason, status)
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

func (s *server) checkOrigin(r *http.Request) (status int, reason string) {
	switch values := r.Header["Origin"]; {
	case len(values) > 1:
		return http.StatusBadRequest, "origin not allowed"
	case !s.origins.AdmitCookie(r):
		return http.StatusForbidden, httpconn.ForeignCookie
	case len(values) == 1 && s.origins.Excludes(values[0]):
		return http.StatusForbidden, "origin not allowed"
	}
	return http.StatusOK, ""
}
