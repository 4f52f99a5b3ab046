package sendq

import (
	"context"
	"slices"

	"github.com/sotto-relay/sotto/relay/internal/ledger"
)

// Drain makes the queue count as full for direct messages that can be stored, until end is called. It waits until the
// peer has acknowledged the earlier ones, or ctx is done.
func (q *Queue) Drain(ctx context.Context) (end func()) {
	q.mu.Lock()
	q.drains++
	q.mu.Unlock()
	q.waitWhile(ctx, func() bool { return !q.stopped && (q.window.messages > 0 || q.usage.slots > 0 || q.state == active) })
	return func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		q.drains--
		q.wakeWaiters()
	}
}

// Surrender is Halt for a session that stays connected: it gives up all direct messages except ephemeral ones, and
// returns, in order, those that were nowhere else. A batch that is being written is completed, but the queue no
// longer answers for its messages, so a peer that has stopped reading delays nobody. Later acknowledgements are
// ignored, and skipped messages are forgotten.
//
// Ephemeral messages may have been waiting behind the others, so the caller must push something afterwards.
func (q *Queue) Surrender() (left []Leftover) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.tally.post(q.config.Ledger) // Update the ledger before the caller moves the leftovers on.
	for _, b := range slices.Clone(q.window.batches) {
		left = q.disownBatch(left, b)
		q.window.prune(b)
	}
	if q.writing != nil {
		left = q.disownBatch(left, q.writing)
	}
	if b := q.pending; b != nil {
		b.index()
		left = q.disownBatch(left, b)
		for i := range b.slots {
			if s := &b.slots[i]; s.class == direct && s.skipped {
				q.drop(s)
			}
		}
		q.compact()
	}
	q.window.blocked = false
	q.entries.skipped, q.entries.resume = nil, 0
	q.chargeBuffers()
	q.wakeWaiters()
	return left
}

// disownBatch appends the leftovers of an indexed batch to left. It finishes the slots that are in the window, and
// marks those that have not been written as skipped.
func (q *Queue) disownBatch(left []Leftover, b *batch) []Leftover {
	for i := range b.slots {
		s := &b.slots[i]
		if !s.isDirect() || s.ephemeral || s.skipped {
			continue
		}
		switch {
		case s.acked:
			q.config.Ledger.Move(ledger.Queued, ledger.Delivered, q.recordDelivery(s))
		case s.seq != 0:
			q.entries.queued--
		default:
			isOnlyCopy := s.isOnlyCopy()
			if s.copy != nil {
				q.entries.slotEnded(s.copy, TakenBack)
				s.copy = nil
			}
			if isOnlyCopy {
				left = append(left, newLeftover(s, b.data[i]))
			}
		}
		s.copy, s.skipped, s.acked = nil, true, true
		if s.class == unacked {
			q.window.count(b, s, -1)
			q.finish(s)
		}
	}
	return left
}
