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

// maxPageGrace is how long earlier progress can excuse a connection that holds pages. A kernel accepts
// megabytes at once, and then nothing until a slow peer has read a third of them.
const maxPageGrace = time.Minute

// Usage is the memory that a connection holds in each direction, and its progress, in bytes.
type Usage struct {
	Source          netip.Prefix
	Incoming, Read  int64
	Queued, Written int64
	Pages           int64 // bytes that are held in a budget.Pool; not part of Queued
	PagesWanted     bool  // see budget.Pool.Wanted
	Waited          bool  // for the budget, since the last check
	Overdrawn       bool  // see budget.Reader

	pageGrace time.Duration // negative if the connection is too slow for its pages
}

func (u Usage) stalledSince(before Usage) bool {
	return u.Read-before.Read < min(u.Incoming, before.Incoming)/stallDivisor ||
		u.Written-before.Written < min(u.Queued, before.Queued)/stallDivisor
}

// pageGraceSince adds the time that the written bytes have earned, and subtracts the time that has passed.
func (u Usage) pageGraceSince(before Usage) time.Duration {
	if u.Pages == 0 {
		return 0
	}
	intervals := min(float64(u.Written-before.Written)/float64(u.Pages), 1) * stallDivisor
	grace := max(before.pageGrace, 0) + time.Duration(intervals*float64(stallInterval))
	if before.Pages > 0 {
		grace -= stallInterval
	}
	return min(grace, maxPageGrace)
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
		if u.Read+u.Written > 0 && u.Incoming+u.Queued+u.Pages > 0 {
			u.pageGrace = u.pageGraceSince(w.holders[c])
			holders[c] = u
		}
	}
	spent := b.Spent()
	for c, u := range holders {
		if !spent {
			u.Queued = 0 // queues are not part of a source's share
		}
		keepsPages := (spent || u.PagesWanted) && u.pageGrace < 0
		if keepsPages || (spent || waiting[u.Source] || u.Overdrawn) && u.stalledSince(w.holders[c]) {
			stalled = append(stalled, c)
		}
	}
	w.checked, w.holders = time.Now(), holders
	return stalled
}
