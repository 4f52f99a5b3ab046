package sendq

import (
	"github.com/sotto-relay/sotto/relay/msg"
)

// Acknowledge removes a message from the window. It reports whether the message was there, and
// whether the caller must have the queue flushed.
func (q *Queue) Acknowledge(from msg.Address, id msg.ID) (found, flush bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	key := messageKey{from, id}
	b, s := q.findUnacked(key, nil)
	if s == nil {
		return false, false
	}
	if s.isStored() && (q.window.live > 0 || q.writing != nil) {
		// A sender that did not learn that its message was stored sends it again, so the window may
		// hold it twice. Keep the inbox entry, which precedes everything newer.
		if otherBatch, other := q.findUnacked(key, s); other != nil {
			if other.copy != nil {
				other.copy.first = s.entry()
			}
			b, s = otherBatch, other
		}
	}
	found = !s.acked
	return found, q.leaveWindow(b, s)
}

// A Skipped describes a message that has left the window by [Queue.Skip].
type Skipped struct {
	Unstored []Leftover // the message itself, if the caller must store it

	Seq  uint64      // the number of its entry, or zero if it is not in the inbox yet
	From msg.Address // the caller may retain it
	Size int
}

// Skip removes a message from the window without counting it as delivered. It also reports whether
// the caller must have the queue flushed.
func (q *Queue) Skip(from msg.Address, id msg.ID) (skipped Skipped, flush bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	b, s := q.findUnacked(messageKey{from, id}, nil)
	if s == nil || s.acked {
		return Skipped{}, false
	}
	skipped = Skipped{From: s.from, Size: int(s.size)}
	s.skipped = true
	entry, onlyCopy := s.copy, s.isOnlyCopy()
	if entry != nil {
		q.entries.slotEnded(entry, TakenBack)
		s.copy = nil
	}
	switch {
	case s.seq != 0:
		q.entries.queued--
		entry = s.entry()
	case onlyCopy:
		entry = q.entries.newCopy()
		entry.original, entry.unordered = TakenBack, true
		skipped.Unstored = []Leftover{newLeftover(s, b.bytesOf(s))}
		skipped.Unstored[0].copy = entry
	}
	if entry != nil {
		skipped.Seq = entry.seq
	}
	q.entries.rememberSkip(messageKey{s.from, id}, entry)
	return skipped, q.leaveWindow(b, s)
}

// UseAckCredit uses one ack credit and reports whether there was one. Each message that requires
// an acknowledgement earns one.
func (q *Queue) UseAckCredit() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.window.freeAcks == 0 {
		return false
	}
	q.window.freeAcks--
	return true
}

// findUnacked searches from the oldest slot, since acknowledgements usually arrive in order. If
// first is not nil, it finds only a repeat of that slot.
func (q *Queue) findUnacked(key messageKey, first *slot) (*batch, *slot) {
	for _, b := range q.window.batches {
		if s := b.findUnacked(key, first, len(b.slots)); s != nil {
			return b, s
		}
	}
	b := q.writing
	if b == nil {
		return nil, nil
	}
	if s := b.findUnacked(key, first, q.written); s != nil {
		return b, s
	}
	for i := q.written; i < len(b.slots); i++ {
		if s := &b.slots[i]; s.matches(key, first) && !s.skipped && q.window.requiresAck(s) {
			return b, s
		}
	}
	return nil, nil
}

// leaveWindow ends a slot that findUnacked has returned, and reports whether a flush is needed.
func (q *Queue) leaveWindow(b *batch, s *slot) (flush bool) {
	if s.class == direct { // the write has not returned yet, and the writer will finish the slot
		s.acked = true
		return false
	}
	q.window.count(b, s, -1)
	q.chargeBuffers()
	if q.finish(s) > 0 {
		q.tally.delivered++
		flush = q.tally.delivered == 1
	}
	q.window.prune(b)
	if q.window.unblock() && q.state == idle && !q.stopped {
		q.state, flush = scheduled, true
	}
	q.wakeWaiters()
	return flush
}
