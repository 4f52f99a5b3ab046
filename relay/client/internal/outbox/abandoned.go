package outbox

import (
	"time"

	"github.com/sotto-relay/sotto/internal/ttlcache"
)

// Receipts set the pace: they widen the lanes' windows and the share, and keep the backlogs right. A message is abandoned
// if its deadline passes or its caller gives up while it is in flight. Its receipt must still count. Otherwise the pace
// would stay slow, further queued messages would be abandoned too, and the queue would never drain.

const maxAbandoned = 256

// A transmission holds the facts about a sent message that are needed when its receipt arrives.
type transmission struct {
	id       [16]byte
	lane     laneKey
	size     int
	isSealed bool
	sentAt   time.Time
}

func transmissionOf(m *Message) transmission {
	return transmission{id: m.Frame.ID, lane: m.lane.key, size: m.Frame.Size(), isSealed: m.isSealed(), sentAt: m.sentAt}
}

func (o *Outbox) forgetAbandoned() { o.abandoned = ttlcache.New[[16]byte, transmission](maxAbandoned) }

func (o *Outbox) noteAbandoned(m *Message) {
	o.abandoned.Put(m.Frame.ID, transmissionOf(m), time.Now().Add(QuietTime))
}

func (o *Outbox) confirmAbandoned(id [16]byte, s Status) {
	sent, ok := o.abandoned.Get(id, time.Now())
	if !ok {
		return
	}
	o.abandoned.Remove(id)
	l := o.useLane(sent.lane)
	defer o.leaveLane(l)
	if l.key.class == letters && (s == Handed || s == Stored) {
		l.backlog.add(sent, s, o.quota)
	}
	l.window = min(l.window+1, unlimited)
	o.share.confirmed(sent.size, o.inFlight.Bytes+sent.size, time.Since(sent.sentAt))
	o.signal()
}
