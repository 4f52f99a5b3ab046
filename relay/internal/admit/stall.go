package admit

import (
	"iter"
	"net/netip"
	"time"

	"github.com/sotto-relay/sotto/internal/budget"
)

// While the budget is contended, a connection must transfer 1/stallDivisor of the bytes that it
// holds in every stallInterval.
const (
	stallInterval = 5 * time.Second
	stallDivisor  = 64
)

// Usage is the memory that a connection holds in each direction, and its progress, in bytes.
type Usage struct {
	Source          netip.Prefix
	Incoming, Read  int64
	Queued, Written int64
	Waited          bool // for the budget, since the last check
	Overdrawn       bool // see budget.Reader
}

func (u Usage) stalledSince(before Usage) bool {
	return u.Read-before.Read < min(u.Incoming, before.Incoming)/stallDivisor ||
		u.Written-before.Written < min(u.Queued, before.Queued)/stallDivisor
}

// A StallWatch finds the connections that keep memory from others without making progress. It is
// not safe for concurrent use. The zero value is ready.
type StallWatch[Conn comparable] struct {
	checked time.Time
	holders map[Conn]Usage // at the last check
}

// Check returns the stalled connections. If only a source's share of b is used up, it spares other
// sources that keep within theirs. It ranges over conns only when a check is due.
func (w *StallWatch[Conn]) Check(b *budget.Budget, conns iter.Seq2[Conn, Usage]) (stalled []Conn) {
	if !b.Contended() {
		*w = StallWatch[Conn]{}
		return nil
	}
	if time.Since(w.checked) < stallInterval {
		return nil
	}
	holders, waiting := make(map[Conn]Usage), make(map[netip.Prefix]bool)
	for c, u := range conns {
		if u.Waited {
			u.Incoming, waiting[u.Source] = 0, true
		}
		// Connections that do not report their progress cannot be judged.
		if u.Read+u.Written > 0 && u.Incoming+u.Queued > 0 {
			holders[c] = u
		}
	}
	spent := b.Spent()
	for c, u := range holders {
		if !spent {
			u.Queued = 0 // queues are not part of a source's share
		}
		if (spent || waiting[u.Source] || u.Overdrawn) && u.stalledSince(w.holders[c]) {
			stalled = append(stalled, c)
		}
	}
	w.checked, w.holders = time.Now(), holders
	return stalled
}
