package mailbox

import (
	"context"
	"log/slog"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/defaults"
	"github.com/sotto-relay/sotto/internal/httpconn"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/internal/host"
	"github.com/sotto-relay/sotto/transport"
)

// Options configures [Handler]. Zero fields select the defaults in parentheses. Limits on
// blobs and mailboxes are set in the relay.Server's Limits, under the name of [Dialect].
type Options struct {
	// Relay is the relay's public key, which signatures in the Authorization header cover. If
	// it is nil, only version 1 signatures, in the URL or body, are accepted.
	Relay *crypto.PublicKey

	// Strict requires recipients to be contacts, in addition to senders and readers.
	Strict bool

	// TrustedProxies lists the proxies whose X-Forwarded-For header is used, as in ws.Options.
	TrustedProxies []netip.Prefix

	// Origins lists the origins on other hosts whose pages may send requests with cookies, in the same format as in
	// ws.Options. Any page may send requests without cookies.
	Origins []string

	Window  time.Duration // how far a timestamp may be from the relay's clock (5 min)
	PerKey  int           // timestamps and nonces remembered per key (16,384, which is the maximum)
	Repeats time.Duration // how long a removed blob is still deduplicated (10 min)

	MaxWait    time.Duration // a longer ?wait is reduced to this (60 s)
	MaxLease   time.Duration // a longer ?lease is refused (1 h)
	Waiting    int           // concurrent long polls and streams (10,000)
	WaitingKey int           // the same, per key (16)

	// BodyBytes limits the total size of request bodies in memory (256 MiB). One source may
	// use a quarter of it. In the worst case, parsing a body takes another twelve times its
	// size.
	BodyBytes int64
}

func (o Options) withDefaults() Options {
	defaults.Fill(&o.Window, 5*time.Minute)
	defaults.Fill(&o.PerKey, ledgerEach)
	defaults.Fill(&o.Repeats, 10*time.Minute)
	defaults.Fill(&o.MaxWait, time.Minute)
	defaults.Fill(&o.MaxLease, time.Hour)
	defaults.Fill(&o.Waiting, 10_000)
	defaults.Fill(&o.WaitingKey, 16)
	defaults.Fill(&o.BodyBytes, 256<<20)
	return o
}

// Handler returns the handler that serves the mailboxes of srv to contacts. If contacts is
// nil, every key is refused. o may be nil. Handler panics if srv has neither an Inbox nor a Cluster.
// Create only one handler per server, and mount it at "/relay/" of any number of muxes.
//
// The handler sets its own read and write deadlines, so the timeouts of the http.Server do
// not interrupt long polls. Still set ReadTimeout, ReadHeaderTimeout and MaxHeaderBytes
// there. Long polls and streams end with the request's context; to shut down quickly,
// cancel the server's BaseContext.
//
// Each request is passed to the server's Policy.Connect and Authenticate, and each blob to Policy.Send.
//
// Middleware that wraps the ResponseWriter should have an Unwrap or Flush method, or embed the
// http.ResponseWriter. Otherwise streams, and fetches without a lease, fail with status 500.
func Handler(srv *relay.Server, contacts Contacts, o *Options) http.Handler {
	if srv.Inbox == nil && srv.Cluster == nil {
		panic("mailbox: the relay.Server has no Inbox")
	}
	if o == nil {
		o = &Options{}
	}
	if contacts == nil {
		contacts = nobody{}
	}
	h := &handler{
		srv: srv, contacts: contacts, log: srv.Logger, Options: o.withDefaults(),
		admitter:     srv.Speak(Dialect{}).(transport.Admitter),
		limits:       srv.Limits.WithDefaults().ForDialect(Dialect{}),
		writeTimeout: srv.Limits.WithDefaults().WriteTimeout,
	}
	if h.log == nil {
		h.log = slog.Default()
	}
	h.origins = httpconn.NewOrigins(h.Origins, h.log)
	h.sources = newSources(h.limits.MessageRate, h.limits.MessageBurst)
	h.bodies.all, h.bodies.each = h.BodyBytes, h.BodyBytes/4
	h.waiting.all, h.waiting.each = int64(h.Waiting), int64(h.WaitingKey)
	h.resume = &resumeTokens{state: srv.State, log: h.log}
	if state, ok := srv.State.(inbox.SharedState); ok {
		h.useCluster(state)
	} else {
		h.ready = func(context.Context) error { return nil }
		h.proofs = localGuard{&h.Options, newLedger(host.OfServer(srv), usedBucket, h.log)}
		h.blobs = newLocalBlobs(srv, h.Repeats, h.log)
	}
	h.routes = map[string]route{
		"/relay/store":  {http.MethodPost, h.store},
		"/relay/fetch":  {http.MethodGet, h.fetch},
		"/relay/ack":    {http.MethodPost, h.ack},
		"/relay/stream": {http.MethodGet, h.stream},
		"/relay/key":    {http.MethodGet, h.key},
	}
	return h
}

type handler struct {
	Options
	srv          *relay.Server
	contacts     Contacts
	log          *slog.Logger
	origins      *httpconn.Origins
	admitter     transport.Admitter
	limits       relay.DialectLimits
	writeTimeout time.Duration
	routes       map[string]route

	sources sources
	bodies  share[netip.Prefix]
	waiting share[crypto.PublicKey]
	busy    keyed // proofs whose request is being answered
	resume  *resumeTokens

	// These differ between a single relay and a node of a cluster.
	ready  func(context.Context) error // refuses a request that cannot be served now
	proofs replayGuard
	blobs  blobTracker

	logUnflushable sync.Once
}

type route struct {
	method string
	serve  func(http.ResponseWriter, *http.Request) error
}

// ServeHTTP answers a request. Nothing of it is logged.
func (h *handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	header := w.Header()
	header.Set("Cache-Control", "no-store")
	header.Set("X-Content-Type-Options", "nosniff")
	// Any page may send a request without cookies, because such a request gains nothing but what its signature allows.
	header.Set("Access-Control-Allow-Origin", "*")
	header.Set("Access-Control-Expose-Headers", "Date, Retry-After")

	if err := h.serve(w, r); err != nil {
		h.refuseTo(w, r, err)
	}
}

func (h *handler) serve(w http.ResponseWriter, r *http.Request) error {
	route, ok := h.routes[r.URL.Path]
	if !ok {
		return refuse(http.StatusNotFound, "there is nothing here")
	}
	header := w.Header()
	switch {
	case r.Method == http.MethodOptions:
		header.Set("Access-Control-Allow-Methods", route.method)
		header.Set("Access-Control-Allow-Headers", "Authorization, Content-Type")
		if strings.Contains(strings.ToLower(r.Header.Get("Access-Control-Request-Headers")), "last-event-id") {
			header.Add("Access-Control-Allow-Headers", "Last-Event-ID")
		}
		header.Set("Access-Control-Max-Age", "86400")
		header.Set("Allow", route.method+", OPTIONS")
		w.WriteHeader(http.StatusNoContent)
		return nil
	case r.Method != route.method, r.Method == http.MethodGet && r.ContentLength != 0:
		header.Set("Allow", route.method+", OPTIONS")
		return refuse(http.StatusMethodNotAllowed, "the method here is "+route.method+"; a GET has no body")
	case !h.origins.AdmitCookie(r):
		return refuse(http.StatusForbidden, httpconn.ForeignCookie)
	}
	remote := h.remote(r)
	if err := h.ready(r.Context()); err != nil {
		return err
	}
	if err := h.admit(remote); err != nil {
		return err
	}
	r, err := h.connect(r, remote)
	if err != nil {
		return err
	}
	return route.serve(w, r)
}

// key answers with the relay's key.
func (h *handler) key(w http.ResponseWriter, r *http.Request) error {
	if err := h.authorizeKeyRequest(r); err != nil {
		return err
	}
	if h.Relay == nil {
		return refuse(http.StatusNotFound, "this relay has no key")
	}
	h.respond(w, http.StatusOK, message{Key: h.Relay.String()})
	return nil
}
