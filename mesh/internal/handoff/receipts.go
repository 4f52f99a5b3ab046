package handoff

import (
	"slices"
	"time"

	"golang.org/x/time/rate"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/brepstore"
	"github.com/sotto-relay/sotto/internal/ttlcache"
	"github.com/sotto-relay/sotto/mesh/internal/linkframe"
	"github.com/sotto-relay/sotto/mesh/internal/locate"
	"github.com/sotto-relay/sotto/mesh/internal/peering"
	"github.com/sotto-relay/sotto/relay"
)

const (
	routeTTL = 30 * 24 * time.Hour // The route of a message that stays unread is kept for this long.

	// Receipts for relays without a link.
	maxUnsentRelays   = 64
	maxUnsentReceipts = 1024 // This many receipts can wait for each relay.

	// inDoubtTime is for how long before the end of a link its receipts may have been lost. A silent link ends sooner.
	inDoubtTime = 90 * time.Second

	// Receipts without a route. Most are for senders that were here and have gone offline.
	unroutedRate  = 100 // per second
	unroutedBurst = 500
)

// ReceiptRoutes remembers which relays messages came from, and sends their later receipts there
// (spec mesh.md, "Receipts").
type ReceiptRoutes struct {
	cfg      *Config
	arrivals *arrivals
	find     findFunc

	routes   *ttlcache.Cache[deliveryKey, *receiptRoute]      // routes has each message under both of its IDs.
	unsent   *ttlcache.Cache[crypto.PublicKey, [][]byte]      // RECEIPT payloads, by relay
	inDoubt  *ttlcache.Cache[crypto.PublicKey, []sentReceipt] // the latest read receipts, by relay
	unrouted *rate.Limiter
}

type sentReceipt struct {
	payload []byte
	at      time.Time
}

// A findFunc calls found if a client is attached to another relay. See Router.findAttached.
type findFunc func(client crypto.PublicKey, found func(relay crypto.PublicKey, now time.Time), now time.Time)

// A receiptRoute lists the relays that a message came from. A later one never replaces an earlier
// one, which might be the honest one.
type receiptRoute struct {
	id      relay.ID
	entryID relay.ID // entryID is the ID under which the inbox may report the message.
	relays  []crypto.PublicKey
}

func newReceiptRoutes(cfg *Config, a *arrivals, find findFunc) *ReceiptRoutes {
	return &ReceiptRoutes{
		cfg: cfg, arrivals: a, find: find,
		routes:   ttlcache.New[deliveryKey, *receiptRoute](maxRemembered),
		unsent:   ttlcache.New[crypto.PublicKey, [][]byte](maxUnsentRelays),
		inDoubt:  ttlcache.New[crypto.PublicKey, []sentReceipt](maxUnsentRelays),
		unrouted: rate.NewLimiter(unroutedRate, unroutedBurst),
	}
}

func (rr *ReceiptRoutes) sweep(now time.Time) {
	rr.routes.Sweep(now)
	rr.unsent.Sweep(now)
	rr.inDoubt.Sweep(now)
}

// routeOf returns a route without relays for a message, or the zero value if the message wants no
// receipts. It may hash the message, so it is called without the lock.
func routeOf(f *frame.Brep) receiptRoute {
	switch {
	case f.ID == (relay.ID{}) || f.Flags&(frame.FlagReceipt|frame.FlagEphemeral) != frame.FlagReceipt:
		return receiptRoute{}
	case f.Type == frame.TypeSealed: // it has another ID in the inbox only if it is forged
		return receiptRoute{id: f.ID, entryID: f.ID}
	}
	return receiptRoute{id: f.ID, entryID: brepstore.DeriveID(f, f.ID)}
}

// add records that a message came from a relay. empty is the result of routeOf.
func (rr *ReceiptRoutes) add(key deliveryKey, empty receiptRoute, source crypto.PublicKey, now time.Time) {
	if empty.id == (relay.ID{}) {
		return
	}
	for _, key.id = range []relay.ID{empty.id, empty.entryID} {
		route, known := rr.routes.Get(key, now)
		if !known {
			route = &receiptRoute{id: empty.id, entryID: empty.entryID}
			rr.routes.Put(key, route, now.Add(routeTTL))
		}
		if len(route.relays) < maxSources && !slices.Contains(route.relays, source) {
			route.relays = append(route.relays, source)
		}
	}
}

// Send sends a receipt towards the sender of its message.
func (rr *ReceiptRoutes) Send(r Receipt, now time.Time) {
	recipient := r.recipient
	key := deliveryKey{messageKey{r.Sender, r.ID}, recipient}
	route, known := rr.routes.Get(key, now)
	if !known {
		if r.Status == frame.ReceiptAcknowledged && !rr.cfg.online(r.Sender) && rr.unrouted.Allow() {
			payload := r.Append(nil)
			rr.find(r.Sender, func(at crypto.PublicKey, now time.Time) { rr.send(at, payload, now) }, now)
		}
		return
	}
	r.ID = route.id
	for _, source := range route.relays {
		rr.send(source, r.Append(nil), now)
	}
	if r.Status <= frame.ReceiptStored {
		return
	}
	// The last receipt uses the route up, so that it cannot go round in circles.
	rr.routes.Remove(key)
	rr.routes.Remove(deliveryKey{messageKey{r.Sender, route.entryID}, recipient})
	if key.id != route.id { // one entry has expired, which says nothing of others with its ID
		rr.arrivals.forget(deliveryKey{messageKey{r.Sender, route.id}, recipient})
	} else {
		rr.arrivals.finish(key, r.Receipt, now)
	}
}

// A Receipt is a later receipt for a message whose sender may be at another relay.
type Receipt struct {
	linkframe.LinkReceipt
	recipient crypto.PublicKey // recipient is the message's recipient.
}

// ReceiptOf converts a notice. ok is false if it is not one that other relays are sent.
func ReceiptOf(sender relay.Address, n relay.Notice) (r Receipt, ok bool) {
	from, fromOK := locate.ClientOf(sender)
	recipient, ok := locate.ClientOf(n.Peer)
	if !ok || !fromOK || n.Kind != relay.NoticeAcknowledged && n.Flags&frame.FlagReceipt == 0 {
		return r, false
	}
	r.Sender, r.ID, r.recipient = from, n.ID, recipient
	switch {
	case n.Kind == relay.NoticeAcknowledged && len(n.Proof) == len(r.Signature):
		r.Status, r.Recipient, r.Signature = frame.ReceiptAcknowledged, recipient, [64]byte(n.Proof)
	case n.Kind == relay.NoticeStored:
		r.Status = frame.ReceiptStored
	case n.Kind == relay.NoticeExpired:
		r.Status, r.Code = frame.ReceiptExpired, frame.CodeExpired
	case n.Kind == relay.NoticeDropped:
		r.Status, r.Code = frame.ReceiptRefused, frame.Code(n.Code)
	default:
		ok = false
	}
	return r, ok
}

// send sends a receipt to a relay, or keeps it until there is a link.
func (rr *ReceiptRoutes) send(to crypto.PublicKey, payload []byte, now time.Time) {
	if l := rr.cfg.Network.Link(to); l != nil {
		l.Touch(now)
		l.Send(frame.TypeReceipt, payload)
		rr.noteSent(to, payload, now)
	} else if queue, _ := rr.unsent.Get(to, now); len(queue) < maxUnsentReceipts {
		rr.unsent.Put(to, append(queue, payload), now.Add(routeTTL))
		rr.cfg.Network.Connect(to, now)
	}
}

// noteSent keeps a read receipt for Lost. A refusal is not kept, since its repeat could be taken for that of a later attempt.
func (rr *ReceiptRoutes) noteSent(to crypto.PublicKey, payload []byte, now time.Time) {
	if r, err := linkframe.DecodeLinkReceipt(payload); err != nil || r.Status != frame.ReceiptAcknowledged {
		return
	}
	sent, _ := rr.inDoubt.Get(to, now)
	for len(sent) >= maxUnsentReceipts || len(sent) > 0 && now.Sub(sent[0].at) > inDoubtTime {
		sent = sent[1:]
	}
	rr.inDoubt.Put(to, append(sent, sentReceipt{payload, now}), now.Add(inDoubtTime))
}

// Lost repeats the read receipts that the end of a link may have lost. Their senders would wait until they reconnect.
func (rr *ReceiptRoutes) Lost(key crypto.PublicKey, now time.Time) {
	sent, _ := rr.inDoubt.Get(key, now)
	rr.inDoubt.Remove(key)
	for _, r := range sent {
		rr.send(key, r.payload, now)
	}
}

// LinkUp sends the receipts that have waited for a link.
func (rr *ReceiptRoutes) LinkUp(l *peering.Link, now time.Time) {
	queue, _ := rr.unsent.Get(l.Key, now)
	rr.unsent.Remove(l.Key)
	for _, payload := range queue {
		rr.send(l.Key, payload, now)
	}
}
