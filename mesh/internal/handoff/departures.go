package handoff

import (
	"time"

	"golang.org/x/time/rate"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/ttlcache"
	"github.com/sotto-relay/sotto/internal/wire"
	"github.com/sotto-relay/sotto/mesh/internal/linkframe"
	"github.com/sotto-relay/sotto/mesh/internal/locate"
	"github.com/sotto-relay/sotto/mesh/internal/peering"
	"github.com/sotto-relay/sotto/relay"
)

// departures remembers the messages that were sent to other relays and want receipts. It checks
// their later receipts and passes them to the senders (spec mesh.md, "Receipts").
type departures struct {
	cfg      *Config
	sent     *ttlcache.Cache[messageKey, *departure]
	finished *ttlcache.Cache[deliveryKey, struct{}] // the last receipt has been passed on
	unrouted *rate.Limiter                          // unrouted limits the receipts for messages that are not in sent.
}

type departure struct {
	relay     crypto.PublicKey
	recipient crypto.PublicKey
	status    frame.ReceiptStatus // status is the latest status that the sender knows.
	asDurable bool                // see peering.LinkInfo
}

func newDepartures(cfg *Config) *departures {
	return &departures{
		cfg:      cfg,
		sent:     ttlcache.New[messageKey, *departure](maxRemembered),
		finished: ttlcache.New[deliveryKey, struct{}](maxRemembered),
		unrouted: rate.NewLimiter(unroutedRate, unroutedBurst),
	}
}

func (ds *departures) sweep(now time.Time) {
	ds.sent.Sweep(now)
	ds.finished.Sweep(now)
}

// add records that a message has gone over a link, and the status that its sender knows of.
func (ds *departures) add(key deliveryKey, l *peering.Link, status frame.ReceiptStatus, now time.Time) {
	ds.sent.Put(key.messageKey, &departure{l.Key, key.to, status, l.AsDurable}, now.Add(routeTTL))
}

// accept passes on a receipt if it comes from the relay that its message was sent to and says
// something new. It reports whether that is the case.
func (ds *departures) accept(l *peering.Link, r *linkframe.LinkReceipt, now time.Time) bool {
	key := messageKey{r.Sender, r.ID}
	d, ok := ds.sent.Get(key, now)
	if !ok || d.relay != l.Key || r.Status <= d.status {
		return false
	}
	if d.status == frame.ReceiptStored && r.Code == frame.CodeNotHere { // it is about a repeat, which has been rerouted
		return false
	}
	if d.status = r.Status; r.Status > frame.ReceiptStored {
		ds.sent.Remove(key)
		ds.finished.Put(deliveryKey{key, d.recipient}, struct{}{}, now.Add(RecentTTL))
	}
	if r.Status != frame.ReceiptStored || d.asDurable && l.AsDurable {
		ds.notify(r, d.recipient)
	}
	return true
}

// acceptSigned passes on a read receipt from any relay, if its sender is here and the recipient
// has signed it. It takes the lock.
func (ds *departures) acceptSigned(r *linkframe.LinkReceipt, now time.Time) {
	if r.Status != frame.ReceiptAcknowledged || !ds.cfg.online(r.Sender) ||
		crypto.Verify(r.Recipient, wire.AckProof(r.Sender, r.ID), &r.Signature) != nil {
		return
	}
	ds.cfg.Exec.Lock()
	defer ds.cfg.Exec.Unlock()
	key := deliveryKey{messageKey{r.Sender, r.ID}, r.Recipient}
	if !ds.finished.Has(key, now) && ds.unrouted.Allow() {
		ds.finished.Put(key, struct{}{}, now.Add(RecentTTL))
		ds.notify(r, r.Recipient)
	}
}

// notify tells the sender of a message, which may be at yet another relay, about a receipt.
func (ds *departures) notify(r *linkframe.LinkReceipt, recipient crypto.PublicKey) {
	n := relay.Notice{Peer: locate.AddressOf(recipient), ID: r.ID, Flags: frame.FlagReceipt}
	switch r.Status {
	case frame.ReceiptStored:
		n.Kind = relay.NoticeStored
	case frame.ReceiptAcknowledged:
		n.Kind, n.Proof = relay.NoticeAcknowledged, r.Signature[:]
	case frame.ReceiptExpired:
		n.Kind = relay.NoticeExpired
	case frame.ReceiptRefused:
		n.Kind, n.Code = relay.NoticeDropped, relay.Code(r.Code)
	default:
		return
	}
	ds.cfg.Exec.Later(func() { ds.cfg.Server.Tell(locate.AddressOf(r.Sender), n) })
}
