package sendq

import (
	"slices"
	"time"

	"github.com/sotto-relay/sotto/relay/msg"
)

// A window holds the messages that have been written but not acknowledged. They return to the
// inbox if the session ends (spec native.md, "Delivery"). It is guarded by the queue's lock.
type window struct {
	enabled bool
	blocked bool // pending messages wait for room
	watched bool // Owner.AwaitingAcks has been called

	maxMessages, maxBytes int

	batches  []*batch // completely written batches with unacknowledged slots, oldest first
	messages int      // unacknowledged slots, there and in the batch being written
	bytes    int
	live     int // live counts the unacknowledged slots whose messages were not read from the inbox.
	freeAcks int // see UseAckCredit
}

// maxRoomyBatches is how many batches of a window may keep buffers that an earlier use has made much too
// large. Otherwise a peer that is slow to acknowledge would hold such a buffer for every small message.
const maxRoomyBatches = 8

func (w *window) requiresAck(s *slot) bool {
	return w.enabled && s.class == direct && s.id != msg.ID{} && !s.ephemeral
}

func (w *window) hasRoomFor(messages, bytes int) bool {
	return !w.enabled || w.messages+messages <= w.maxMessages && w.bytes+bytes <= w.maxBytes
}

// excess returns by how much a single message exceeds the size of the window.
func (w *window) excess() int { return max(w.bytes-w.maxBytes, 0) }

// takeFitting moves slots from pending to a new batch: direct messages until one does not fit, and
// everything else. It returns nil if there are no such slots.
func (w *window) takeFitting(pending *batch) *batch {
	b := newBatch()
	offset, messages, bytes := 0, w.messages, w.bytes
	for i := range pending.slots {
		s := &pending.slots[i]
		start, n := offset, int(s.size)
		if s.shared == nil {
			offset += n
		}
		if w.requiresAck(s) {
			if messages > 0 && (messages >= w.maxMessages || bytes+n > w.maxBytes) {
				w.blocked = true
			}
			messages++
			bytes += n
		}
		if w.blocked && s.class == direct { // even if it needs no room, since it must not overtake
			continue
		}
		b.slots = append(b.slots, *s)
		b.buf = append(b.buf, pending.buf[start:offset]...)
		pending.remove(s)
	}
	if len(b.slots) == 0 {
		b.free()
		return nil
	}
	return b
}

// add makes a written slot of b wait for its acknowledgement.
func (w *window) add(b *batch, s *slot) {
	s.class = unacked
	w.count(b, s, 1)
	w.freeAcks = min(w.freeAcks+1, 2*w.maxMessages)
}

func (w *window) count(b *batch, s *slot, sign int) {
	b.unacked += sign
	w.messages += sign
	w.bytes += sign * int(s.size)
	if s.seq == 0 {
		w.live += sign
	}
}

// keep takes over a batch that has been written completely.
func (w *window) keep(b *batch) {
	if b.unacked == 0 {
		b.free()
		return
	}
	if len(w.batches) >= maxRoomyBatches && cap(b.buf) > 4*len(b.buf) {
		b = b.shrunk()
	}
	b.writtenAt = time.Now()
	w.batches = append(w.batches, b)
}

// prune frees a kept batch once all of it has been acknowledged.
func (w *window) prune(b *batch) {
	if i := slices.Index(w.batches, b); i >= 0 && b.unacked == 0 {
		w.batches = slices.Delete(w.batches, i, i+1)
		b.free()
	}
}

// unblock ends a blockage once a quarter of the window is free, so that messages are not written
// one by one. It reports whether it did.
func (w *window) unblock() bool {
	if !w.blocked || w.messages > w.maxMessages*3/4 || w.bytes > w.maxBytes*3/4 {
		return false
	}
	w.blocked = false
	return true
}

func (w *window) clear() {
	clear(w.batches)
	w.batches, w.messages, w.live, w.bytes, w.blocked = w.batches[:0], 0, 0, 0, false
}
