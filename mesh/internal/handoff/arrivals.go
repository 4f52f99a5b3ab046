package handoff

import (
	"hash/maphash"
	"time"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/ttlcache"
)

// arrivals is the deduplication cache for messages from other relays. Any relay can reuse a sender
// and an ID, and we cannot tell which one is honest, so a later frame never replaces an entry.
type arrivals struct {
	seed   maphash.Seed
	recent *ttlcache.Cache[deliveryKey, *arrival]
}

type arrival struct {
	sum     uint64        // sum identifies the first frame. A frame with another sum is no duplicate.
	receipt frame.Receipt // the latest; its Status is 0 while the outcome is pending
	leased  bool          // it has been sent to another relay since, and may come back
}

func newArrivals() *arrivals {
	return &arrivals{maphash.MakeSeed(), ttlcache.New[deliveryKey, *arrival](maxRemembered)}
}

// sum hashes the parts of a frame that neither identify it nor change on its way. It needs no lock.
func (as *arrivals) sum(f *frame.Brep) uint64 {
	var h maphash.Hash
	h.SetSeed(as.seed)
	_, _ = h.Write([]byte{byte(f.Type), f.Flags &^ frame.FlagHops})
	_, _ = h.Write(f.Signature[:])
	_, _ = h.Write(f.Payload)
	return h.Sum64()
}

// add records a message. If it is a duplicate, add returns the entry of the original.
func (as *arrivals) add(key deliveryKey, sum uint64, now time.Time) (original *arrival) {
	a, known := as.recent.Get(key, now)
	if !known {
		as.recent.Put(key, &arrival{sum: sum}, now.Add(RecentTTL))
	} else if a.sum == sum {
		return a
	}
	return nil
}

// settle records the first outcome of a message. A refused one is forgotten, so that it can be
// tried again.
func (as *arrivals) settle(key deliveryKey, r frame.Receipt, now time.Time) {
	switch a, known := as.recent.Get(key, now); {
	case !known || a.receipt.Status != 0:
	case r.Status == frame.ReceiptRefused:
		as.recent.Remove(key)
	default:
		a.receipt = r
	}
}

// stored records that a message has come as transferred mail and is in our inbox.
func (as *arrivals) stored(key deliveryKey, now time.Time) {
	if a, known := as.recent.Get(key, now); known && a.receipt.Status != frame.ReceiptAcknowledged {
		a.leased, a.receipt = false, frame.Receipt{Status: frame.ReceiptStored}
	}
}

// leased records that a stored message is being transferred to another relay.
func (as *arrivals) leased(key deliveryKey, now time.Time) {
	if a, known := as.recent.Get(key, now); known {
		a.leased = true
	}
}

// finish records the last receipt of a message, with which duplicates are answered from now on.
func (as *arrivals) finish(key deliveryKey, r frame.Receipt, now time.Time) {
	if a, known := as.recent.Get(key, now); known {
		as.recent.Put(key, &arrival{sum: a.sum, receipt: r}, now.Add(RecentTTL))
	}
}

func (as *arrivals) forget(key deliveryKey) { as.recent.Remove(key) }
