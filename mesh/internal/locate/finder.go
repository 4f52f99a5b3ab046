package locate

import (
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/deadline"
	"github.com/sotto-relay/sotto/internal/ttlcache"
	"github.com/sotto-relay/sotto/mesh/internal/linkframe"
	"github.com/sotto-relay/sotto/mesh/internal/peering"
)

const (
	// AskTimeout is how long the owners have to answer. Once one of them has shown an attachment,
	// the others have at most OthersTimeout.
	AskTimeout    = 5 * time.Second
	OthersTimeout = time.Second

	// QueryTimeout is how long the linked relays have to answer a query.
	QueryTimeout = 5 * time.Second
)

// A Requester follows a lookup. Its methods may be called before the call that starts the lookup
// returns. A lookup ends with Found or Missing, unless it is cancelled.
type Requester interface {
	// Querying is called before all linked relays are queried, and reports whether that is worth
	// its cost. If not, the client counts as missing.
	Querying(now time.Time) bool

	// Claimed is called when a relay says that it has the client but shows no attachment. It
	// reports whether that is good enough to end the lookup.
	Claimed(now time.Time) bool

	// Patient reports whether a query should go on while our own data delays the answers.
	Patient() bool

	Found(at Location, now time.Time)
	Missing(now time.Time)
}

// FinderStats counts lookups. mesh.Stats documents the fields.
type FinderStats struct{ Lookups, Queries, Found, Missing uint64 }

// A Finder looks up clients: first at their owners (WHERE), then at all linked relays
// (QUERY_CLIENT). There is at most one lookup for each client. Results go into the cache.
type Finder struct {
	Stats FinderStats

	cfg      *Config
	cache    *Cache
	registry *Registry
	lookups  map[crypto.PublicKey]*lookup
	queries  map[*peering.Link]*openQueries
}

// openQueries counts the unanswered queries on a link, by client. Answers carry no number, so this
// is how the answer to the latest query is recognised.
type openQueries = ttlcache.Cache[crypto.PublicKey, int]

type lookup struct {
	client    crypto.PublicKey
	requester Requester
	phase     phase
	asked     relaySet    // relays whose answers are outstanding
	deadline  time.Time   // deadline ends the current phase.
	delayedAt time.Time   // when our own data was last seen ahead of the query
	best      *Attachment // best is the best attachment that the owners have shown so far.
}

type phase uint8

const (
	asking   phase = iota // the owners
	querying              // the linked relays
	watching              // nobody is asked, but an announcement ends the lookup
)

func (f *Finder) begin(client crypto.PublicKey, r Requester, p phase) *lookup {
	k := &lookup{client: client, requester: r, phase: p}
	f.lookups[client] = k
	return k
}

// Find starts a lookup, replacing any other for the same client.
func (f *Finder) Find(client crypto.PublicKey, r Requester, now time.Time) {
	f.Stats.Lookups++
	k := f.begin(client, r, asking)
	if k.best = f.registry.Latest(client, f.cfg.Self, now); k.best == nil {
		k.asked, k.deadline = make(relaySet), now.Add(AskTimeout)
		where := frame.Brep{Type: frame.TypeWhere, Sender: f.cfg.Self, Payload: client[:]}
		for _, owner := range Owners(client, f.cfg.Members.Keys()) {
			if owner != f.cfg.Self && f.cfg.Network.Send(owner, where, now) {
				k.asked[owner] = true
			}
		}
	}
	if len(k.asked) == 0 {
		f.endPhase(k, now)
	}
}

// Query is like Find, but skips the owners.
func (f *Finder) Query(client crypto.PublicKey, r Requester, now time.Time) {
	f.Stats.Lookups++
	f.query(f.begin(client, r, querying), now)
}

// Watch is like Find, but asks nobody. It calls only Found, if the client is announced to us.
func (f *Finder) Watch(client crypto.PublicKey, r Requester) { f.begin(client, r, watching) }

// Cancel ends the lookup for a client, if there is one.
func (f *Finder) Cancel(client crypto.PublicKey) { delete(f.lookups, client) }

func (f *Finder) query(k *lookup, now time.Time) {
	k.phase, k.asked, k.deadline = querying, make(relaySet), now.Add(QueryTimeout)
	if k.requester.Querying(now) {
		for l := range f.cfg.Network.Links() {
			k.asked[l.Key] = true
			queries := f.queriesOn(l)
			open, _ := queries.Get(k.client, now)
			queries.Put(k.client, open+1, now.Add(FoundTTL))
			l.SendNodeInfo(frame.NodeInfo{Subtype: frame.NodeInfoQueryClient, Client: k.client})
		}
	}
	if len(k.asked) == 0 {
		f.endPhase(k, now)
		return
	}
	f.Stats.Queries++
}

func (f *Finder) queriesOn(l *peering.Link) *openQueries {
	if f.queries[l] == nil {
		f.queries[l] = ttlcache.New[crypto.PublicKey, int](peering.LookupBurst)
	}
	return f.queries[l]
}

// endPhase goes on after all relays have answered or the time is up.
func (f *Finder) endPhase(k *lookup, now time.Time) {
	switch {
	case k.phase == asking && k.best != nil:
		f.found(k, Location{Relay: k.best.Relay, Attached: true}, now)
	case k.phase == asking:
		f.query(k, now)
	default:
		for key := range k.asked {
			if l := f.cfg.Network.Link(key); l != nil {
				f.queriesOn(l).Remove(k.client) // a lost query must not spoil the later ones
			}
		}
		f.Stats.Missing++
		f.Cancel(k.client)
		f.cache.putMissing(k.client, now)
		k.requester.Missing(now)
	}
}

func (f *Finder) found(k *lookup, at Location, now time.Time) {
	if k.phase != watching {
		f.Stats.Found++
	}
	f.Cancel(k.client)
	f.cache.Put(k.client, at, now)
	k.requester.Found(at, now)
}

// answered stops waiting for a relay.
func (f *Finder) answered(k *lookup, relayKey crypto.PublicKey, now time.Time) {
	if !k.asked[relayKey] {
		return
	}
	delete(k.asked, relayKey)
	if len(k.asked) == 0 {
		f.endPhase(k, now)
	}
}

// offer gives an attachment to the lookup for its client. Owners that have yet to answer may know
// a later one, so they get a little more time, but one that withholds its answer costs only that.
func (f *Finder) offer(a *Attachment, now time.Time) {
	switch k := f.lookups[a.Client]; {
	case k == nil:
	case k.phase != asking:
		f.found(k, Location{Relay: a.Relay, Attached: true}, now)
	case k.best == nil || a.NotAfter.After(k.best.NotAfter):
		k.best = a
		if soon := now.Add(OthersTimeout); soon.Before(k.deadline) {
			k.deadline = soon
		}
	}
}

// HandleAt handles AT: an owner's answer, or the attachment that precedes an answer to a query.
func (f *Finder) HandleAt(l *peering.Link, payload []byte, now time.Time) error {
	at, err := linkframe.DecodeAt(payload)
	if err != nil {
		return err
	}
	client := crypto.PublicKey(at.Client)
	f.cfg.Exec.Lock()
	k := f.lookups[client]
	expected := k != nil && k.asked[l.Key]
	f.cfg.Exec.Unlock()
	if !expected {
		l.Ignore("answer that nobody waits for")
		return nil
	}
	best, address := f.verifyPlaces(l, client, at.Places, now)

	f.cfg.Exec.Lock()
	defer f.cfg.Exec.Unlock()
	k = f.lookups[client]
	fromOwner := k != nil && k.phase == asking // a late AT must not count as the answer to a query
	if best != nil {
		if !f.cfg.Attested.Has(client) {
			f.cfg.Attested.put(client, l.Key)
		}
		f.cfg.Network.Learn(best.Relay, address, peering.Suggested, l.Key, now)
		if fromOwner || best.Relay == l.Key {
			f.offer(best, now)
		}
	}
	if fromOwner {
		f.answered(k, l.Key, now)
	}
	return nil
}

// verifyPlaces returns the valid attachment to another relay that ends last, and that relay's
// address. It runs without the lock.
func (f *Finder) verifyPlaces(l *peering.Link, client crypto.PublicKey, places []linkframe.Place, now time.Time) (best *Attachment, address string) {
	for _, p := range places[:min(len(places), MaxAttachments)] {
		switch a, err := Verify(&p.Attachment, now); {
		case errors.Is(err, ErrValidity):
		case err != nil || a.Client != client:
			l.Reject(2, "false attachment")
		case a.Relay != f.cfg.Self && (best == nil || a.NotAfter.After(best.NotAfter)):
			best, address = a, p.Address
		}
	}
	return best, address
}

// QueryAnswered takes a relay's answer to QUERY_CLIENT.
func (f *Finder) QueryAnswered(l *peering.Link, client crypto.PublicKey, claimed bool, now time.Time) {
	queries := f.queriesOn(l)
	if open, _ := queries.Get(client, now); open > 1 { // this answers an earlier query
		queries.Put(client, open-1, now.Add(FoundTTL))
		return
	}
	queries.Remove(client)
	k := f.lookups[client]
	if k == nil || k.phase != querying || !k.asked[l.Key] {
		return
	}
	if claimed {
		claim := Location{Relay: l.Key}
		f.cache.Put(client, claim, now)
		if k.requester.Claimed(now) {
			f.found(k, claim, now)
			return
		}
	}
	f.answered(k, l.Key, now)
}

// LinkClosed forgets the queries on a link.
func (f *Finder) LinkClosed(l *peering.Link) { delete(f.queries, l) }

// Unreachable stops waiting for the answers of a relay.
func (f *Finder) Unreachable(relayKey crypto.PublicKey, now time.Time) {
	// Requesters may start new lookups meanwhile, which have not asked in vain.
	for _, k := range slices.Collect(maps.Values(f.lookups)) {
		if f.lookups[k.client] == k {
			f.answered(k, relayKey, now)
		}
	}
}

// Expire ends the phases whose time is up.
func (f *Finder) Expire(now time.Time) {
	for _, k := range f.lookups {
		if k.phase != watching && !f.delayed(k, now) && !now.Before(k.deadline) {
			f.endPhase(k, now)
		}
	}
}

// delayed notes whether data is ahead of a query on a link, and reports whether that was so within
// the last QueryTimeout. Only our own data counts, so that a relay cannot prolong queries by sending.
func (f *Finder) delayed(k *lookup, now time.Time) bool {
	if k.phase != querying || !k.requester.Patient() || now.Sub(k.deadline) >= deadline.MaxTransit {
		return false
	}
	for key := range k.asked {
		if l := f.cfg.Network.Link(key); l != nil && l.Traffic.Sending(now) {
			k.delayedAt = now
			break
		}
	}
	return now.Sub(k.delayedAt) < QueryTimeout && !f.cfg.Server.HasReceiver(AddressOf(k.client))
}
