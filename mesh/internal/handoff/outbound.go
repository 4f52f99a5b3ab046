package handoff

import (
	"cmp"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/mesh/internal/linkframe"
	"github.com/sotto-relay/sotto/mesh/internal/peering"
	"github.com/sotto-relay/sotto/relay"
)

// Outbound is the sending side of one link. It keeps each message until its receipt has come, and
// hands those that the link fails to deliver back to the router.
type Outbound struct {
	router  *Router
	link    *peering.Link
	window  *window
	blocked []crypto.PublicKey // recipients whose messages wait for room in the window
}

// InFlight returns the number and total size of the messages that await a receipt.
func (o *Outbound) InFlight() (messages, bytes int) { return len(o.window.items), o.window.bytes }

// send sends a message if the other relay accepts its size and the window has room.
func (o *Outbound) send(it *item, now time.Time) {
	r := o.router
	switch {
	case !o.link.Accepts(it.size()):
		r.fallback.store(it)
	case o.window.hasRoom(it.size()) && !o.window.hasOriginalOf(it):
		o.transmit(it, now)
	case r.flights.via(it.to) != nil: // those may come back, and would be stored behind it
		r.searchFor(it.to).drain(it, o, now)
	case r.fallback.movable(it):
		r.fallback.store(it)
	default:
		r.searchFor(it.to).drain(it, o, now)
		o.blocked = append(o.blocked, it.to)
	}
}

func (o *Outbound) transmit(it *item, now time.Time) {
	r, flags := o.router, it.Flags
	if it.Form == frame.FormLegacy {
		flags = 0
	}
	if atHopLimit(flags) {
		o.settle(it, relay.Outcome{Code: relay.CodeHopLimit})
		return
	}
	o.link.Touch(now)
	it.arrives = o.link.Traffic.Sent(it.size(), now)
	r.stats.Carried++
	r.cfg.Exec.Later(func() { o.link.Write(withHeader(it.Data, flags+oneHop, it.ID)) })
	if it.key.hasID() && o.window.add(it, now) {
		r.flights.add(it.to, o)
	} else { // without an ID of its own, it can get no receipt
		o.settle(it, relay.Outcome{Status: relay.Delivered})
	}
}

func (o *Outbound) settle(it *item, outcome relay.Outcome) {
	o.router.cfg.Exec.Later(func() { it.Settle(outcome) })
}

// land ends the flight of a message that has left the window. After the last one for a recipient,
// the messages that waited behind them are routed.
func (o *Outbound) land(it *item, now time.Time) {
	if o.router.flights.remove(it.to) {
		if s := o.router.searches[it.to]; s != nil && s.phase == draining {
			s.drained(now)
		}
	}
}

// unblock routes the messages that wait for room, in order, as far as there is some.
func (o *Outbound) unblock(now time.Time) {
	for len(o.blocked) > 0 {
		client := o.blocked[0]
		s := o.router.searches[client]
		waits := s != nil && s.phase == draining && o.router.flights.via(client) == nil
		if waits && len(s.queue) > 0 && !o.window.hasRoom(s.queue[0].size()) {
			return
		}
		o.blocked = o.blocked[1:]
		if waits {
			s.drained(now)
		}
	}
}

// recall stores a client's unanswered messages before later ones are stored, which would otherwise
// overtake them. If a recalled message arrives after all, its stored copy is recognised as a
// duplicate. Nothing is recalled if the client's mail cannot follow it, since it would then get
// both copies.
func (o *Outbound) recall(client crypto.PublicKey) {
	r := o.router
	if !r.attested.Has(client) {
		return
	}
	for _, it := range o.window.recall(client) {
		r.flights.remove(client)
		r.fallback.store(it)
	}
}

// Check stores the messages whose receipts the other relay has skipped, and reports whether it has
// stopped answering altogether.
func (o *Outbound) Check(now time.Time) (stalled bool) {
	for it := o.window.takeSkipped(now); it != nil; it = o.window.takeSkipped(now) {
		o.router.fallback.store(it)
		o.land(it, now)
	}
	o.unblock(now)
	return o.window.stalled(now)
}

// Close is called after the link has been removed from the table.
func (o *Outbound) Close(now time.Time) {
	o.abandon(now)
	delete(o.router.outbound, o.link)
}

// abandon takes back all unanswered messages. It stores those that can follow their recipients
// later, and looks for another way for the rest.
func (o *Outbound) abandon(now time.Time) {
	r := o.router
	for len(o.window.items) > 0 {
		it := o.window.take(o.window.items[0].key)
		if r.cfg.Exec.Running() && !r.fallback.movable(it) {
			o.reroute(it, now)
			continue
		}
		r.fallback.store(it)
		o.land(it, now)
	}
	o.unblock(now)
}

// reroute looks once more for the recipient of a message that has left the window without being
// delivered. The other messages for that recipient go with it, to keep their order.
func (o *Outbound) reroute(first *item, now time.Time) {
	r, client := o.router, first.to
	items := append(o.window.takeFor(client), first)
	slices.SortFunc(items, func(a, b *item) int { return cmp.Compare(a.position, b.position) })
	for range items {
		r.flights.remove(client)
	}
	r.cache.RemoveAt(client, o.link.Key, now)

	_, searching := r.searches[client]
	s := r.searchFor(client)
	behind := s.dequeue(len(s.queue))
	for ; len(items) > 0 && items[0].retried; items = items[1:] {
		r.fallback.store(items[0])
	}
	for _, it := range items {
		it.retried, it.queried = true, false
	}
	for _, it := range append(items, behind...) {
		s.enqueue(it)
	}
	if o.link.Closed() {
		s.lostLink(o.link.Key, now)
	}
	switch {
	case searching && s.phase != draining:
	case len(s.queue) > 0:
		s.lookUp(now)
	default:
		s.giveUp()
	}
}

// HandleReceipt handles RECEIPT.
func (o *Outbound) HandleReceipt(payload []byte, now time.Time) error {
	receipt, err := linkframe.DecodeLinkReceipt(payload)
	if err != nil {
		return err
	}
	r := o.router
	r.cfg.Exec.Lock()
	done := o.acknowledge(&receipt, now) || r.departures.accept(o.link, &receipt, now) || !o.link.Wasted(now)
	o.unblock(now)
	r.cfg.Exec.Unlock()
	if !done {
		r.departures.acceptSigned(&receipt, now)
	}
	return nil
}

// acknowledge settles the message in the window that a receipt is for. It reports whether there
// was one and the receipt has nothing more to tell its sender.
func (o *Outbound) acknowledge(receipt *linkframe.LinkReceipt, now time.Time) (done bool) {
	r := o.router
	it := o.window.acknowledge(messageKey{receipt.Sender, receipt.ID}, now)
	if it == nil {
		return false
	}
	refused := receipt.Status == frame.ReceiptRefused
	if it.Flags&frame.FlagReceipt != 0 && !refused {
		r.departures.add(deliveryKey{it.key, it.to}, o.link, min(receipt.Status, frame.ReceiptStored), now)
	}
	switch {
	case receipt.Status == frame.ReceiptStored && o.link.AsDurable: // the sender may discard its copy
		o.settle(it, relay.Outcome{Status: relay.Stored, Connected: true})
	case !refused:
		o.settle(it, relay.Outcome{Status: relay.Delivered})
	case receipt.Code == frame.CodeNotHere:
		r.stats.NotHere++
		// The first refusal is normal: the cache does not learn that a legacy client has left.
		if at, known := r.cache.Get(it.to, now); known && at.Relay == o.link.Key && !at.Attached && it.retried {
			o.link.Penalize(2, "said that a client was there")
		}
		o.reroute(it, now)
		return true
	case receipt.Code == frame.CodeSpoofedSender: // the other relay cannot judge our sender
		r.fallback.store(it)
	default:
		o.settle(it, relay.Outcome{Code: relay.Code(receipt.Code)})
	}
	o.land(it, now)
	return refused || receipt.Status <= frame.ReceiptStored
}
