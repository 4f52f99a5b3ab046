package relay

import (
	"sync"
	"sync/atomic"

	"github.com/sotto-relay/sotto/relay/internal/ledger"
)

// Stats holds the counters of a server. A message counts once per recipient. Whenever the
// server is idle,
//
//	Accepted + Found = Delivered + Expired + Dropped + Held + Shared
//
// Messages that were never accepted count as Refused, outside this equation.
//
// In a cluster, a message may be accepted by one node and delivered by another. Found is then zero,
// and the inbox counts in Shared instead of Held.
type Stats struct {
	Accepted  uint64
	Found     uint64 // Found counts the messages that were in the inbox at the start.
	Delivered uint64 // delivered to a connection or to another relay
	Expired   uint64 // unread in the inbox
	Dropped   uint64 // the sum of DroppedBy
	DroppedBy map[string]uint64
	Held      int64 // Held counts the messages in outboxes, on the way to the inbox, and in the inbox.
	Shared    int64 // put into a cluster's inbox by this node, less those that it took out; may be negative
	Refused   uint64
	Ignored   map[string]uint64 // calls of Port.Ignored, by "dialect: label"; outside the equation

	Sessions int // connections that are open

	// Ended counts closed connections, and Turned those that were not admitted. Both have an
	// entry for the name of every Code. "none" means a normal close, such as a disconnect by
	// the peer.
	Ended    map[string]uint64
	Turned   map[string]uint64
	Messages uint64 // received from connections, whatever became of them
}

// dropReasons holds the keys of Stats.DroppedBy.
var dropReasons = map[ledger.State]string{
	ledger.DroppedSlow: "slow", ledger.DroppedGone: "gone", ledger.DroppedEvicted: "evicted",
	ledger.DroppedDuplicate: "repeat", ledger.DroppedRefused: "refused", ledger.DroppedErased: "erased",
}

// counters counts the events that are not transitions in the ledger.
type counters struct {
	messages atomic.Int64
	_        [56]byte // keeps the busy counter above on a cache line of its own

	ended, rejected codeCounters
	ignored         sync.Map // ignored maps a string to an *atomic.Int64.
}

func (c *counters) ignore(what string) {
	n, ok := c.ignored.Load(what)
	if !ok {
		n, _ = c.ignored.LoadOrStore(what, new(atomic.Int64))
	}
	n.(*atomic.Int64).Add(1)
}

// codeCounters has a counter for each Code. Unknown codes count as CodeInternal.
type codeCounters [CodeInternal + 1]atomic.Int64

func (c *codeCounters) add(code Code) { c[min(code, CodeInternal)].Add(1) }

func (c *codeCounters) byName() map[string]uint64 {
	counts := make(map[string]uint64, len(c))
	for code := range c {
		counts[Code(code).String()] = uint64(c[code].Load())
	}
	return counts
}

// Stats returns the counters. It may be called at any time.
func (s *Server) Stats() Stats {
	count := s.ledger.Count
	st := Stats{
		Accepted:  uint64(count(ledger.New)),
		Found:     uint64(count(ledger.Found)),
		Delivered: uint64(count(ledger.Delivered)),
		Expired:   uint64(count(ledger.Expired)),
		Held:      count(ledger.Queued) + count(ledger.Storing),
		Refused:   uint64(s.ledger.Refused()),
		Sessions:  s.conns.len(),
		Messages:  uint64(s.counters.messages.Load()),
		Ended:     s.counters.ended.byName(),
		Turned:    s.counters.rejected.byName(),
		DroppedBy: make(map[string]uint64),
		Ignored:   make(map[string]uint64),
	}
	if s.Cluster == nil {
		st.Held += count(ledger.Stored)
	} else {
		st.Shared = count(ledger.Stored)
	}
	for what, n := range s.counters.ignored.Range {
		st.Ignored[what.(string)] = uint64(n.(*atomic.Int64).Load())
	}
	for state, reason := range dropReasons {
		st.DroppedBy[reason] = uint64(count(state))
		st.Dropped += st.DroppedBy[reason]
	}
	return st
}
