// Package ledger counts a relay's messages by state. Every change is a transition from one state
// to another, so the totals always balance. Counters change only by [Ledger.Move].
package ledger

import (
	"sync/atomic"

	"github.com/sotto-relay/sotto/relay/msg"
)

// A State is a stage in the life of a message. A message counts once per recipient.
type State int

const (
	// Sources. Messages only leave these.
	New   State = iota // from a sender
	Found              // in the inbox when the server started

	// Messages that the relay holds.
	Queued  // only in a send queue
	Storing // on the way from a send queue to the inbox
	Stored  // in the inbox

	// Final states.
	Delivered
	Expired
	DroppedSlow      // a publication that did not fit into a send queue
	DroppedGone      // its connection ended, and it cannot be stored
	DroppedEvicted   // the oldest entry of a full inbox
	DroppedDuplicate // the inbox already had it
	DroppedRefused   // the inbox refused to take it back from a send queue
	DroppedErased    // its recipient or the operator erased it

	states
)

// A Ledger is safe for concurrent use. The zero value is empty.
type Ledger struct {
	counts [states]struct {
		atomic.Int64
		_ [56]byte // one cache line per counter
	}
	refused atomic.Int64
}

// Move records that n messages have changed their state.
func (l *Ledger) Move(from, to State, n int) {
	if n != 0 {
		l.counts[from].Add(-int64(n))
		l.counts[to].Add(int64(n))
	}
}

// Count returns the number of messages in a state or, for a source, the number that have left it.
func (l *Ledger) Count(s State) int64 {
	if s <= Found {
		return -l.counts[s].Load()
	}
	return l.counts[s].Load()
}

// Refuse counts a message that was never accepted, and returns its outcome.
func (l *Ledger) Refuse(code msg.Code) msg.Outcome {
	l.refused.Add(1)
	return msg.Outcome{Status: msg.Refused, Code: code}
}

// Refused returns the number of calls of Refuse.
func (l *Ledger) Refused() int64 { return l.refused.Load() }
