package handoff

import (
	"slices"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/deadline"
	"github.com/sotto-relay/sotto/mesh/internal/locate"
	"github.com/sotto-relay/sotto/mesh/internal/peering"
)

const (
	// RetryPause is the time between lookups for a client while messages wait for it.
	RetryPause = 100 * time.Millisecond

	// MaxMovableBytes limits the messages that wait for one client, if they can be stored without
	// harm. maxStrandableBytes is the limit if they cannot.
	MaxMovableBytes    = 1 << 20
	maxStrandableBytes = 32 << 20
	maxWaitingBytes    = 64 << 20 // This limits the waiting messages of all clients together.

	connectTimeout = 20 * time.Second // Dialling and the handshake may take this long.
	drainTimeout   = 2 * peering.ReceiptTimeout
	relinkGrace    = 5 * time.Second // A lost link has this long to come back, or its clients to move.
	attachGrace    = 2 * time.Second // A client that has logged in has this long to attach.
)

// A search holds the messages for one client, in order, until there is a way for them. It
// implements locate.Requester.
type search struct {
	router *Router
	client crypto.PublicKey
	phase  phase

	queue []*item
	bytes int

	onResult   []func(relay *crypto.PublicKey)               // see Router.Find
	onAttached []func(relay crypto.PublicKey, now time.Time) // see Router.findAttached

	unqueried bool      // a message was stored that no query has covered yet
	graceEnds time.Time // messages that would be stranded are not stored before this time

	deadline    time.Time       // deadline ends the phases connecting and draining.
	target      locate.Location // target is the relay that is being dialled.
	draining    *Outbound       // draining is the link whose receipts are awaited.
	cancelPause func()
}

type phase uint8

const (
	asking     phase = iota // a lookup is asking the owners
	querying                // a lookup is asking the linked relays
	connecting              // the client's relay is known, and is being dialled
	draining                // messages that were sent earlier have to be answered first
	pausing                 // the last lookup found nothing, and the next is not due yet
)

// enqueue adds a message. If there is no room for it, the whole queue is stored.
func (s *search) enqueue(it *item) {
	r := s.router
	s.queue = append(s.queue, it)
	s.bytes += it.size()
	r.stats.Waiting += it.size()
	few := 3 * r.cfg.MaxMessage // matters only if the operator allows very large messages
	full := s.bytes > max(maxStrandableBytes, few) || s.bytes > MaxMovableBytes && r.fallback.movable(it)
	if len(s.queue) > 1 && full || r.stats.Waiting > max(maxWaitingBytes, few) {
		s.unqueried = true
		s.storeAll()
	}
}

// dequeue removes and returns the n oldest messages.
func (s *search) dequeue(n int) []*item {
	items := slices.Clone(s.queue[:n])
	s.queue = slices.Delete(s.queue, 0, n)
	for _, it := range items {
		s.bytes -= it.size()
		s.router.stats.Waiting -= it.size()
	}
	return items
}

// storeWhile stores messages, oldest first, while ok holds. It returns their number.
func (s *search) storeWhile(ok func(*item) bool) (n int) {
	for n < len(s.queue) && ok(s.queue[n]) {
		n++
	}
	for _, it := range s.dequeue(n) {
		s.router.fallback.store(it)
	}
	return n
}

// storeAll stores the queue, behind any of the client's messages that are still in flight.
func (s *search) storeAll() {
	if out := s.router.flights.via(s.client); out != nil {
		out.recall(s.client)
	}
	s.storeWhile(func(*item) bool { return true })
}

// storeMovable stores the messages that need not wait, once the owners have been of no help.
func (s *search) storeMovable() {
	if s.phase == querying && s.router.excluded.has(s.client) { // they would be refused, although the client may be found
		return
	}
	if (s.phase == querying || s.phase == pausing) && s.storeWhile(s.router.fallback.movable) > 0 {
		s.unqueried = true
	}
}

// end removes the search. The caller decides what becomes of the queue.
func (s *search) end() {
	delete(s.router.searches, s.client)
	s.router.finder.Cancel(s.client)
	if s.cancelPause != nil {
		s.cancelPause()
	}
}

// giveUp ends the search and stores its messages.
func (s *search) giveUp() {
	s.end()
	s.report(nil)
	s.storeAll()
}

// report tells the callers of Router.Find where the client is.
func (s *search) report(relayKey *crypto.PublicKey) {
	for _, done := range s.onResult {
		s.router.cfg.Exec.Later(func() { done(relayKey) })
	}
	s.onResult = nil
}

// extend keeps the search going for some time. It works once, so that no relay can prolong it.
func (s *search) extend(d time.Duration, now time.Time) {
	if s.graceEnds.IsZero() {
		s.graceEnds = now.Add(d)
	}
}

// lookUp starts a lookup, unless the client has logged in here.
func (s *search) lookUp(now time.Time) {
	r := s.router
	if r.cfg.online(s.client) {
		s.report(&r.cfg.Self)
		s.giveUp()
		return
	}
	s.phase = asking
	r.finder.Find(s.client, s, now)
}

func (s *search) Querying(time.Time) bool {
	wanted := len(s.queue) > 0 || len(s.onResult) > 0 || s.unqueried // receipts alone are not worth it
	s.phase = querying
	s.storeMovable()
	s.unqueried = false
	for _, it := range s.queue {
		it.queried = true
	}
	return wanted
}

func (s *search) Patient() bool { return len(s.queue) > 0 }

func (s *search) Claimed(now time.Time) bool {
	r := s.router
	if slices.ContainsFunc(s.queue, func(it *item) bool { return !r.fallback.needsAttachment(it) }) ||
		len(s.onResult) > 0 && !r.attested.Has(s.client) {
		return true
	}
	// The client may be about to attach there. Its relay can then fetch what is stored.
	r.holdings.Offer(s.client, now)
	s.extend(attachGrace, now)
	return false
}

// Found sends the messages on their way, as soon as there is a link.
func (s *search) Found(at locate.Location, now time.Time) {
	r := s.router
	s.report(&at.Relay)
	r.holdings.Offer(s.client, now)
	if at.Attached {
		for _, found := range s.onAttached {
			found(at.Relay, now)
		}
	}
	s.onAttached = nil
	if l := r.cfg.Network.Link(at.Relay); l != nil || len(s.queue) == 0 {
		s.end()
		for _, it := range s.dequeue(len(s.queue)) {
			r.dispatch(it, at, l, now)
		}
		return
	}
	if at.Attached && r.cfg.Network.Excludes(at.Relay) {
		r.excluded.add(s.client, at.Relay, now)
		r.cache.RemoveAt(s.client, at.Relay, now)
		r.finder.Query(s.client, s, now) // it may also be at a linked relay
		return
	}
	s.phase, s.target, s.deadline = connecting, at, now.Add(connectTimeout)
	if !r.cfg.Network.Connect(at.Relay, now) {
		s.connectFailed(now)
	}
}

// confirm is Found for a location that does not come from a lookup.
func (s *search) confirm(at locate.Location, now time.Time) {
	s.router.cache.Put(s.client, at, now)
	s.Found(at, now)
}

// Missing stores the messages that the lookup has covered. The search goes on if others came
// during it.
func (s *search) Missing(now time.Time) {
	s.report(nil)
	s.onAttached = nil
	s.storeWhile(func(it *item) bool { return it.queried && !now.Before(s.graceEnds) })
	if len(s.queue) > 0 || s.unqueried {
		s.pause(now)
	} else {
		s.giveUp()
	}
}

// pause schedules the next lookup: soon if messages wait for it and the budget is not low.
func (s *search) pause(now time.Time) {
	r := s.router
	s.phase = pausing
	r.finder.Watch(s.client, s)
	s.storeMovable()
	wait := locate.MissingTTL
	if len(s.queue) > 0 && r.budget.TokensAt(now) > peering.LookupBurst/2 {
		wait = RetryPause
	}
	if s.cancelPause != nil {
		s.cancelPause()
	}
	last, _ := r.cache.Get(s.client, now)
	s.cancelPause = r.cfg.Exec.After(last.MissedAt.Add(wait).Sub(now), func() {
		switch now := time.Now(); {
		case s.phase != pausing:
		case r.budget.AllowN(now, 1):
			s.lookUp(now)
		default:
			s.giveUp()
		}
	})
}

// lostLink notes that there is no link with the relay where the client was last seen.
func (s *search) lostLink(relayKey crypto.PublicKey, now time.Time) {
	r := s.router
	r.cache.RemoveAt(s.client, relayKey, now)
	if r.cfg.Network.Link(relayKey) == nil {
		r.cfg.Network.Connect(relayKey, now)
	}
	s.extend(relinkGrace, now)
}

// connectFailed queries the linked relays, since the client may have moved to one of them.
func (s *search) connectFailed(now time.Time) {
	s.lostLink(s.target.Relay, now)
	s.router.finder.Query(s.client, s, now)
}

// drain starts a new search with a message that has to wait for receipts on a link.
func (s *search) drain(it *item, out *Outbound, now time.Time) {
	s.phase, s.draining, s.deadline = draining, out, now.Add(drainTimeout)
	s.enqueue(it)
}

// drained ends the search and routes its messages afresh.
func (s *search) drained(now time.Time) {
	s.end()
	for _, it := range s.dequeue(len(s.queue)) {
		s.router.route(it, now)
	}
}

// expire ends a wait for a link or for receipts if its time is up.
func (s *search) expire(now time.Time) {
	switch {
	case now.Before(s.deadline):
	case s.phase == connecting:
		s.connectFailed(now)
	case s.phase == draining && !s.behindData(now):
		s.giveUp()
	}
}

// behindData reports whether the awaited receipts are merely held up by data on the link.
// Recalling such messages would send them twice.
func (s *search) behindData(now time.Time) bool {
	waiting := s.router.flights.via(s.client) != nil || len(s.draining.blocked) > 0
	return waiting && s.draining.link.Traffic.Busy(now) &&
		now.Sub(s.deadline) < deadline.MaxTransit && !s.router.cfg.online(s.client)
}
