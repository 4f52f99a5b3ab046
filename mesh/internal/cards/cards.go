// Package cards finds the cards of clients at other relays, and keeps copies of those for which
// this relay is an owner (spec mesh.md, "Cards").
//
// Methods require the mesh's lock (see package serial) unless they say otherwise.
//
// Cards are fetched on demand. The copies have a bucket of their own, so that other relays cannot evict the cards of local
// clients.
package cards

import (
	"bytes"
	"context"
	"iter"
	"time"

	"golang.org/x/time/rate"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/brepstore"
	"github.com/sotto-relay/sotto/mesh/internal/linkframe"
	"github.com/sotto-relay/sotto/mesh/internal/locate"
	"github.com/sotto-relay/sotto/mesh/internal/peering"
	"github.com/sotto-relay/sotto/mesh/internal/serial"
)

const maxLookups = 16_384

// Network is the part of peering.Network that this package uses.
type Network interface {
	Links() iter.Seq[*peering.Link]
	Send(to crypto.PublicKey, f frame.Brep, now time.Time) bool
}

// A Verified is a record whose card, if it has one, is current and signed by its client.
type Verified struct {
	brepstore.CardRecord
	client  crypto.PublicKey
	source  crypto.PublicKey // the relay that supplied it
	serial  uint64
	expires time.Time
}

// Verify checks a record. One with an invalid card counts as empty. It needs no lock.
func Verify(client, source crypto.PublicKey, r brepstore.CardRecord) Verified {
	v := Verified{client: client, source: source}
	if len(r.Card) == 0 {
		v.Legacy = r.Legacy
		return v
	}
	if card, err := crypto.ParseCard(r.Card); err == nil && card.Identity() == client && brepstore.CardIsCurrent(card, time.Now()) {
		v.Card, v.StoredFiles, v.serial, v.expires = bytes.Clone(r.Card), r.StoredFiles, card.Serial(), card.NotAfter()
	}
	return v
}

func recordOf(c *linkframe.LinkCard) brepstore.CardRecord {
	return brepstore.CardRecord{Card: c.Card, StoredFiles: c.StoredFiles, Legacy: c.Legacy}
}

// merge keeps the card with the higher serial.
func (v *Verified) merge(other Verified) {
	switch {
	case other.Card == nil:
		v.Legacy = v.Card == nil && (v.Legacy || other.Legacy)
	case v.Card == nil || other.serial > v.serial:
		*v = other
	case other.serial == v.serial:
		// The flag is not signed. A false "yes" could lose a file, while a false "no" only costs time.
		v.StoredFiles = v.StoredFiles && other.StoredFiles
	}
}

// An Exchange runs card lookups and holds the copies.
type Exchange struct {
	self    crypto.PublicKey
	exec    *serial.Executor
	net     Network
	members locate.Members

	copies     *Copies
	lookups    map[uint64]*lookup
	lastNumber uint64
	broadcasts *rate.Limiter // broadcasts limits the lookups that ask every linked relay.
}

// A lookup collects the answers to one CARD_QUERY.
type lookup struct {
	best     Verified
	asked    map[crypto.PublicKey]bool // relays that have not answered yet
	deadline time.Time
	done     func(brepstore.CardRecord)
}

// New returns an Exchange without lookups.
func New(self crypto.PublicKey, exec *serial.Executor, n Network, members locate.Members, copies *Copies) *Exchange {
	return &Exchange{
		self: self, exec: exec, net: n, members: members,
		copies:     copies,
		lookups:    make(map[uint64]*lookup),
		broadcasts: rate.NewLimiter(peering.LookupRate, peering.LookupBurst),
	}
}

// Find asks a client's owners and the linked relays for its card. It queues a call of done with
// the newest of theirs and the local one.
func (x *Exchange) Find(local Verified, done func(brepstore.CardRecord), now time.Time) {
	relays := locate.Owners(local.client, x.members.Keys())
	if x.broadcasts.AllowN(now, 1) {
		for l := range x.net.Links() {
			relays = append(relays, l.Key)
		}
	}
	x.start(&lookup{best: local, done: done}, linkframe.LinkCard{Client: local.client}, relays, now)
}

// Share gives a client's owners a copy of the local card, or withdraws the copy if erased is set.
// It queues a call of done with the newest card that they know.
func (x *Exchange) Share(local Verified, erased bool, done func(brepstore.CardRecord), now time.Time) {
	query := linkframe.LinkCard{Client: local.client, Card: local.Card, StoredFiles: local.StoredFiles, Erased: erased}
	x.start(&lookup{best: local, done: done}, query, locate.Owners(local.client, x.members.Keys()), now)
}

// start sends a query to the given relays, once to each.
func (x *Exchange) start(k *lookup, query linkframe.LinkCard, relays []crypto.PublicKey, now time.Time) {
	if len(x.lookups) >= maxLookups {
		x.exec.Later(func() { k.done(k.best.CardRecord) })
		return
	}
	x.lastNumber++
	query.Number = x.lastNumber
	x.lookups[query.Number] = k
	k.asked, k.deadline = map[crypto.PublicKey]bool{x.self: true}, now.Add(locate.AskTimeout)
	f := frame.Brep{Type: frame.TypeCardQuery, Sender: x.self, Payload: query.Append(nil)}
	for _, key := range relays {
		if !k.asked[key] && x.net.Send(key, f, now) {
			k.asked[key] = true
		}
	}
	x.answered(query.Number, x.self, x.copies.use(query.Client, now), now)
}

// answered records the answer of one relay, and ends the lookup if it was the last.
func (x *Exchange) answered(number uint64, relayKey crypto.PublicKey, v Verified, now time.Time) {
	k := x.lookups[number]
	if !k.asked[relayKey] {
		return
	}
	delete(k.asked, relayKey)
	k.best.merge(v)
	if soon := now.Add(locate.OthersTimeout); k.best.Card != nil && soon.Before(k.deadline) {
		k.deadline = soon
	}
	if len(k.asked) == 0 {
		x.finish(number)
	}
}

func (x *Exchange) finish(number uint64) {
	k := x.lookups[number]
	delete(x.lookups, number)
	x.exec.Later(func() { k.done(k.best.CardRecord) })
}

// Skip stops waiting for a relay that cannot answer.
func (x *Exchange) Skip(relayKey crypto.PublicKey, now time.Time) {
	for number := range x.lookups {
		x.answered(number, relayKey, Verified{}, now)
	}
}

// Expire ends the lookups whose time is up, or all of them if the mesh has stopped. It also removes an expired copy.
func (x *Exchange) Expire(now time.Time) {
	x.copies.sweep(now)
	for number, k := range x.lookups {
		if !now.Before(k.deadline) || !x.exec.Running() {
			x.finish(number)
		}
	}
}

// A Receiver handles the card frames of one link.
type Receiver struct {
	exchange *Exchange
	link     *peering.Link
	state    inbox.State // holds the cards of local clients
	limit    *rate.Limiter
}

// NewReceiver returns the Receiver for a new link.
func (x *Exchange) NewReceiver(l *peering.Link, state inbox.State) *Receiver {
	return &Receiver{x, l, state, rate.NewLimiter(peering.ControlRate, peering.LookupBurst)}
}

// Handle handles CARD_QUERY and CARD_ANSWER. It takes the lock.
func (r *Receiver) Handle(ctx context.Context, f *frame.Brep, now time.Time) error {
	// Clients cause these frames, so an excess is not held against their relay.
	if !r.limit.AllowN(now, 1) {
		r.link.Ignore("too many cards")
		return nil
	}
	c, err := linkframe.DecodeLinkCard(f.Payload)
	if err != nil {
		return err
	}
	theirs := Verify(c.Client, r.link.Key, recordOf(&c))
	if f.Type == frame.TypeCardQuery {
		r.answer(ctx, &c, theirs, now)
		return nil
	}
	x := r.exchange
	x.exec.Lock()
	defer x.exec.Unlock()
	if k := x.lookups[c.Number]; k != nil && k.best.client == c.Client {
		x.answered(c.Number, r.link.Key, theirs, now)
	}
	return nil
}

// answer answers a query with the newest card known here, unless the query already has that.
func (r *Receiver) answer(ctx context.Context, query *linkframe.LinkCard, theirs Verified, now time.Time) {
	x := r.exchange
	local, err := brepstore.LoadCard(ctx, r.state, query.Client)
	if err != nil {
		r.link.Ignore("state store failed")
		local = brepstore.CardRecord{}
	}
	best := Verify(query.Client, x.self, local)
	x.exec.Lock()
	defer x.exec.Unlock()
	r.link.Touch(now)
	best.merge(x.copies.update(theirs, query.Erased, now))
	answer := linkframe.LinkCard{Number: query.Number, Client: query.Client}
	if theirs.Card == nil || best.serial > theirs.serial {
		answer.Card, answer.StoredFiles, answer.Legacy = best.Card, best.StoredFiles, best.Legacy
	}
	r.link.Send(frame.TypeCardAnswer, answer.Append(nil))
}
