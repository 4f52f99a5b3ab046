// Package channels carries channel frames between relays (spec mesh.md, "Channels"). They are routed
// by endpoint, not by key, so they reach secondary sessions and have no bearing on where letters go.
// They use no window, receipt or store.
//
// Methods require the mesh's lock (see package serial), except those whose names begin with Handle.
//
// Frames skip the mesh's queue of effects, since they have no order with letters. Endpoints are looked
// up, not attached: every client would have to sign a second kind of attachment, which would still not
// say which of a key's relays has an endpoint.
package channels

import (
	"iter"
	"time"

	"golang.org/x/time/rate"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/ttlcache"
	"github.com/sotto-relay/sotto/mesh/internal/peering"
	"github.com/sotto-relay/sotto/mesh/internal/serial"
	"github.com/sotto-relay/sotto/relay"
)

const (
	maxRoutes  = 1 << 16
	routeTTL   = 10 * time.Minute
	maxMissing = 1 << 12
	missingTTL = time.Second
)

// Network is the part of peering.Network that this package uses.
type Network interface {
	Link(key crypto.PublicKey) *peering.Link
	Links() iter.Seq[*peering.Link]
	Connect(key crypto.PublicKey, now time.Time) bool
}

// A Port is the connection of a client or a link. *relay.Port implements it.
type Port interface {
	Offer(m *relay.Message, via *relay.Port) bool
	ArriveAtEndpoint(relay.Endpoint, *relay.Message) relay.Outcome
	Ignored(what string)
}

// A Config names what a Router works with.
type Config struct {
	Self    crypto.PublicKey
	Exec    *serial.Executor
	Network Network
	Budget  *rate.Limiter // Budget limits the rate of lookups.

	// Bound reports whether a session of this relay holds an endpoint.
	Bound func(relay.Address, relay.Endpoint) bool

	// Locate looks for the relay of a client's primary session. It calls done later, without the
	// lock, with that relay's key or with nil.
	Locate func(client crypto.PublicKey, done func(*crypto.PublicKey), now time.Time)
}

// A target is an endpoint of a client.
type target struct {
	client   crypto.PublicKey
	endpoint relay.Endpoint
}

// A route says at which relay a target was last seen.
type route struct {
	relay crypto.PublicKey
	seen  time.Time
}

// A Router chooses the link for each frame whose endpoint is not at this relay.
type Router struct {
	cfg     *Config
	ports   map[*peering.Link]Port
	routes  *ttlcache.Cache[target, route]
	missing *ttlcache.Cache[target, struct{}]

	lookups    map[lookupKey]*lookup
	lastNumber uint64
	heldBytes  int // heldBytes is the size of the frames that all lookups hold.
}

// New returns a Router without links.
func New(cfg *Config) *Router {
	return &Router{
		cfg: cfg, ports: make(map[*peering.Link]Port), lookups: make(map[lookupKey]*lookup),
		routes: ttlcache.New[target, route](maxRoutes), missing: ttlcache.New[target, struct{}](maxMissing),
	}
}

// Route decides what becomes of m, a client's message with the channel frame c. The result is the
// link to which the caller must offer m, or a refusal, or neither if a lookup has taken a copy.
func (r *Router) Route(sender Port, c *frame.Channel, m *relay.Message, now time.Time) (link Port, refusal relay.Code) {
	// OPEN uses no route. Its listener may have moved, and any relay could forge a frame from a
	// service endpoint.
	key := lookupKey{target{c.Recipient, c.To}, c.Kind == frame.ChannelOpen}
	if k := r.lookups[key]; k != nil {
		k.hold(sender, m)
		return nil, relay.CodeNone
	}
	if !key.open {
		if known, ok := r.routes.Get(key.target, now); ok {
			if link := r.use(known.relay, now); link != nil {
				return link, relay.CodeNone
			}
		}
		if r.missing.Has(key.target, now) {
			return nil, relay.CodeNotHere
		}
	}
	if !r.cfg.Budget.AllowN(now, 1) {
		return nil, relay.CodeOverloaded
	}
	r.lookUp(key, now).hold(sender, m)
	return nil, relay.CodeNone
}

// use returns the port of the link with a relay, or nil, and keeps the link from being closed as idle.
func (r *Router) use(relayKey crypto.PublicKey, now time.Time) Port {
	l := r.cfg.Network.Link(relayKey)
	port := r.ports[l]
	if port != nil {
		l.Touch(now)
	}
	return port
}

// learn records that t is at a relay. It seldom writes to the cache, which allocates.
func (r *Router) learn(t target, relayKey crypto.PublicKey, now time.Time) {
	if known, ok := r.routes.Get(t, now); !ok || known.relay != relayKey || now.Sub(known.seen) > routeTTL/10 {
		r.routes.Put(t, route{relayKey, now}, now.Add(routeTTL))
	}
}

// forget removes the route of t if it leads to the given relay.
func (r *Router) forget(t target, relayKey crypto.PublicKey, now time.Time) {
	if known, ok := r.routes.Get(t, now); ok && known.relay == relayKey {
		r.routes.Remove(t)
	}
}

// LinkUp continues the lookups that have waited for a link.
func (r *Router) LinkUp(l *peering.Link, now time.Time) {
	for _, k := range r.lookups {
		if k.unanswered[l.Key] {
			k.ask(l)
			k.decide(now)
		}
	}
}

// Unreachable stops waiting for the answers of a relay.
func (r *Router) Unreachable(relayKey crypto.PublicKey, now time.Time) {
	for _, k := range r.lookups {
		k.answered(relayKey, false, now)
	}
}

// Sweep removes expired routes.
func (r *Router) Sweep(now time.Time) {
	r.routes.Sweep(now)
	r.missing.Sweep(now)
}

// Stop ends all lookups.
func (r *Router) Stop(now time.Time) {
	for _, k := range r.lookups {
		k.holders = nil
		k.finish(now)
	}
}
