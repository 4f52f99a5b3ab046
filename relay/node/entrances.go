package node

import (
	"cmp"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"time"

	"github.com/sotto-relay/sotto/internal/httpconn"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/dialect/brep"
	"github.com/sotto-relay/sotto/relay/dialect/jsonmsg"
	"github.com/sotto-relay/sotto/relay/dialect/mailbox"
	"github.com/sotto-relay/sotto/relay/internal/host"
	"github.com/sotto-relay/sotto/relay/internal/publicfiles"
	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/tcp"
	"github.com/sotto-relay/sotto/transport/udp"
	"github.com/sotto-relay/sotto/transport/ws"
)

// entrances connects transports to the dialects of one server.
type entrances struct {
	config  *Config
	srv     *relay.Server
	health  *health
	hints   *hintLog
	mailbox *trackedRoute // a server may have only one
	files   *trackedRoute // nil without public links
}

func newEntrances(c *Config, srv *relay.Server, h *health) *entrances {
	hints := newHintLog(c.Logger, c.Remedy)
	handler := mailboxOff(hints)
	if c.Contacts != nil {
		handler = mailbox.Handler(srv, c.Contacts, &c.Mailbox)
	}
	e := &entrances{config: c, srv: srv, health: h, hints: hints, mailbox: newTrackedRoute(handler)}
	if c.PublicFileLinks {
		host.OfServer(srv).Files.Outsiders.Served = true
		origins := httpconn.NewOrigins(c.Origins, c.Logger)
		e.files = newTrackedRoute(publicfiles.New(srv, c.Identity.Public(), c.TrustedProxies, origins))
	}
	return e
}

// router returns the HTTP routes, with the dialect root at unnamed paths. The log calls it name.
func (e *entrances) router(name, scheme, root string) *router {
	c := e.config
	dialects := c.dialects()
	options := &ws.Options{Origins: c.Origins, TrustedProxies: c.TrustedProxies, Logger: c.Logger}
	options.PingInterval = c.Keepalive
	check := dialectCheck{hints: e.hints, name: name, scheme: scheme, dialect: root}
	r := &router{
		dialects: make(map[string]http.Handler), mailbox: e.mailbox, health: e.health, pages: missingPages(scheme, c.Remedy),
		root: root, atRoot: ws.Handler(check.handler(e.srv.Speak(dialects[root])), options),
	}
	if e.files != nil {
		r.files = e.files
	}
	for name, d := range dialects {
		r.dialects[name] = ws.Handler(e.srv.Speak(d), options)
	}
	return r
}

// prepare sets up an open listener, and returns the function that serves it until it is closed.
func (e *entrances) prepare(l *listener) (serve func() error) {
	c := e.config
	switch {
	case l.isWeb():
		var handler http.Handler = e.router(l.String(), l.scheme, l.Dialect)
		if l.Middleware != nil {
			handler = l.Middleware(handler)
		}
		l.web = newWebServer(handler, c.Logger)
		// The HTTP server performs the TLS handshake, within its ReadHeaderTimeout.
		var accepted net.Listener = loggingListener{l.stream, c.Logger}
		if l.TLS != nil {
			accepted = tls.NewListener(accepted, l.TLS)
		}
		return func() error { return l.web.Serve(accepted) }
	case l.scheme == "udp":
		options := c.UDP
		options.Demux, options.Answer = jsonmsg.Demux, jsonmsg.Answer(e.srv.Load)
		l.datagrams = udp.NewListener(l.sockets, &options)
		return func() error { return e.srv.Serve(l.datagrams, c.JSON) }
	case l.isSTUN():
		return func() error { return e.srv.Serve(tcp.NewListener(l.stream, stunFraming{}, nil), stunDialect{}) }
	}
	var d interface {
		relay.Dialect
		Framing() transport.Framing
	} = withPings(c.Brep)
	if l.Dialect == "json" {
		d = c.JSON
	}
	framed := tcp.NewListener(l.stream, d.Framing(), &tcp.Options{TLS: l.TLS, Refused: logRefused(c.Logger)})
	check := dialectCheck{hints: e.hints, name: l.String(), scheme: l.scheme, dialect: l.Dialect}
	return func() error { return e.srv.Serve(checkedListener{framed, check}, d) }
}

// withPings returns d for TCP, which does not detect a dead peer by itself (spec brep.md,
// "Errors seen by a peer").
func withPings(d brep.Dialect) brep.Dialect {
	d.PingInterval = cmp.Or(d.PingInterval, 30*time.Second)
	return d
}

// newWebServer returns a server that is safe on the open internet: it disconnects clients whose
// requests are slow or long.
func newWebServer(handler http.Handler, log *slog.Logger) *http.Server {
	return &http.Server{
		Handler:           httpconn.Outermost(handler),
		ReadHeaderTimeout: 15 * time.Second,
		ReadTimeout:       30 * time.Second,
		WriteTimeout:      30 * time.Second,
		IdleTimeout:       30 * time.Second,
		MaxHeaderBytes:    16 << 10,
		ErrorLog:          slog.NewLogLogger(log.Handler(), slog.LevelDebug),
	}
}

// A loggingListener warns when Accept fails. The HTTP server's own log is at debug level, because
// strangers can fill it.
type loggingListener struct {
	net.Listener
	log *slog.Logger
}

func (l loggingListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil && !errors.Is(err, net.ErrClosed) {
		l.log.Warn("accept failed; trying again", "listener", l.Addr(), "err", err)
	}
	return c, err
}
