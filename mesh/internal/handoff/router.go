package handoff

import (
	"time"

	"golang.org/x/time/rate"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/mesh/internal/locate"
	"github.com/sotto-relay/sotto/mesh/internal/peering"
	"github.com/sotto-relay/sotto/relay"
)

// RouterStats describes a Router. mesh.Stats documents the fields.
type RouterStats struct {
	Searching, Waiting                       int
	CacheHits, CacheMisses, Carried, NotHere uint64
}

// A Router decides what happens to a message whose recipient is not here: it goes to a link,
// waits in a search, or goes back to the server. The messages for one recipient stay in order.
type Router struct {
	cfg        *Config
	cache      *locate.Cache
	finder     *locate.Finder
	holdings   *locate.Holdings
	attested   *locate.Attested
	budget     *rate.Limiter
	departures *departures
	excluded   *exclusions

	fallback *fallback
	flights  flights
	searches map[crypto.PublicKey]*search
	outbound map[*peering.Link]*Outbound
	stats    RouterStats
}

func newRouter(cfg *Config, loc *locate.Parts, d *departures) *Router {
	excluded := newExclusions(cfg)
	return &Router{
		cfg: cfg, cache: loc.Cache, finder: loc.Finder, holdings: loc.Holdings, attested: loc.Attested,
		budget: loc.Budget, departures: d, excluded: excluded,
		fallback: &fallback{cfg: cfg, attested: loc.Attested, excluded: excluded, underway: make(map[crypto.PublicKey]int)},
		flights:  make(flights),
		searches: make(map[crypto.PublicKey]*search),
		outbound: make(map[*peering.Link]*Outbound),
	}
}

// Stats returns the current statistics.
func (r *Router) Stats() RouterStats {
	s := r.stats
	s.Searching = len(r.searches)
	return s
}

// Outbound returns the sending side of an open link.
func (r *Router) Outbound(l *peering.Link) *Outbound {
	if r.outbound[l] == nil {
		r.outbound[l] = &Outbound{router: r, link: l, window: newWindow(&l.Traffic, l.Since)}
	}
	return r.outbound[l]
}

// Forward implements relay.Forwarder. After the mesh has stopped, it takes a message only to keep
// it behind others that are being returned.
func (r *Router) Forward(f *relay.Forwarded, now time.Time) bool {
	to, ok := locate.ClientOf(f.To)
	from, fromOK := locate.ClientOf(f.From)
	if !ok || !fromOK || len(f.Data) < frame.BrepHeaderSize || !r.cfg.Exec.Running() && !r.fallback.pending(to) {
		return false
	}
	r.route(&item{Forwarded: f, to: to, key: messageKey{from, f.ID}}, now)
	return true
}

func (r *Router) route(it *item, now time.Time) {
	if s := r.searches[it.to]; s != nil {
		s.enqueue(it)
		s.storeMovable()
		if s.phase == pausing && len(s.queue) == 1 {
			s.pause(now) // a shorter one, now that a message waits
		}
		return
	}
	at, known := r.cache.Use(it.to, now)
	known = known && (at.Missing || at.Attached || !r.fallback.needsAttachment(it))
	link, inFlight := r.cfg.Network.Link(at.Relay), r.flights.via(it.to)
	online := r.cfg.online(it.to) // it has just logged in, or earlier messages for it are away
	switch {
	case !r.cfg.Exec.Running():
		r.fallback.store(it)
	case inFlight != nil && (online || !known || at.Missing || link != inFlight.link):
		r.searchFor(it.to).drain(it, inFlight, now)
	case online:
		r.fallback.store(it)
	case known && at.Missing:
		r.stats.CacheHits++
		s := r.searchFor(it.to)
		s.enqueue(it)
		s.pause(now)
	case known && link != nil:
		r.stats.CacheHits++
		r.dispatch(it, at, link, now)
	case !known && r.budget.TokensAt(now) < 1:
		r.stats.CacheMisses++
		r.fallback.store(it)
	default:
		r.budget.ReserveN(now, 1) // a client whose link is gone may overdraw the budget
		s := r.searchFor(it.to)
		s.enqueue(it)
		if known && at.Attached {
			r.stats.CacheHits++
			s.confirm(at, now)
			return
		}
		if known {
			s.lostLink(at.Relay, now)
		}
		r.stats.CacheMisses++
		s.lookUp(now)
	}
}

// dispatch sends a message to the linked relay where its recipient is. If older messages are
// stored here, the message is stored behind them instead.
// So is a sealed letter that must be stored first, if that relay would have the only copy, and only in memory.
func (r *Router) dispatch(it *item, at locate.Location, l *peering.Link, now time.Time) {
	if s := r.searches[it.to]; s != nil { // the message before it has to wait
		s.enqueue(it)
		return
	}
	r.excluded.clients.Remove(it.to)
	needsDisk := !l.AsDurable && it.StoreFirst && isSealed(it.Data) && it.size() <= peering.MaxMessage
	behindMail := at.Attached && !it.Ephemeral && (needsDisk || r.fallback.hasMail(it.to))
	if !behindMail && (at.Attached || !r.fallback.needsAttachment(it)) {
		r.Outbound(l).send(it, now)
		return
	}
	r.fallback.store(it)
	r.holdings.Offer(it.to, now)
}

// searchFor returns the search for a client. If it is new, the caller must start it.
func (r *Router) searchFor(client crypto.PublicKey) *search {
	if r.searches[client] == nil {
		r.searches[client] = &search{router: r, client: client}
	}
	return r.searches[client]
}

// Find looks up a client, and queues a call of done with the key of its relay or with nil.
func (r *Router) Find(client crypto.PublicKey, done func(*crypto.PublicKey), now time.Time) {
	s := r.searches[client]
	at, known := r.cache.Get(client, now)
	known = known && (at.Missing || at.Attached || !r.attested.Has(client))
	switch {
	case s != nil && s.phase <= querying:
		s.onResult = append(s.onResult, done)
	case known && !at.Missing:
		r.cfg.Exec.Later(func() { done(&at.Relay) })
	case s != nil || known || !r.budget.AllowN(now, 1):
		r.cfg.Exec.Later(func() { done(nil) })
	default:
		s = r.searchFor(client)
		s.onResult = append(s.onResult, done)
		s.lookUp(now)
	}
}

// findAttached calls found, with the lock held, if a client turns out to be attached to another
// relay. It asks only the client's owners.
func (r *Router) findAttached(client crypto.PublicKey, found func(crypto.PublicKey, time.Time), now time.Time) {
	switch at, known := r.cache.Get(client, now); {
	case at.Attached:
		found(at.Relay, now)
	case !known:
		_, searching := r.searches[client]
		s := r.searchFor(client)
		s.onAttached = append(s.onAttached, found)
		if !searching {
			s.lookUp(now)
		}
	}
}

// LoggedIn ends any lookup for a client that has logged in here.
func (r *Router) LoggedIn(client crypto.PublicKey) {
	r.cache.Remove(client)
	if s := r.searches[client]; s != nil && s.phase != draining {
		s.report(&r.cfg.Self)
		s.giveUp()
	}
}

// LinkUp sends the messages that have waited for a link.
func (r *Router) LinkUp(l *peering.Link, now time.Time) {
	for _, s := range r.searches {
		if s.phase == connecting && s.target.Relay == l.Key {
			s.confirm(s.target, now)
		}
	}
}

// Unreachable looks again for the clients whose messages wait for a link with a relay.
func (r *Router) Unreachable(relayKey crypto.PublicKey, now time.Time) {
	for _, s := range r.searches {
		if s.phase == connecting && s.target.Relay == relayKey {
			s.connectFailed(now)
		}
	}
}

// Expire ends the waits for links and receipts whose time is up.
func (r *Router) Expire(now time.Time) {
	for _, s := range r.searches {
		s.expire(now)
	}
}

// Stop gives all messages back to the server. The executor must have been stopped.
func (r *Router) Stop(now time.Time) {
	for _, out := range r.outbound {
		out.abandon(now)
	}
	for _, s := range r.searches {
		s.giveUp()
	}
}
