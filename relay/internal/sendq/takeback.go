package sendq

import (
	"bytes"
	"context"
	"time"

	"github.com/sotto-relay/sotto/relay/internal/ledger"
	"github.com/sotto-relay/sotto/relay/msg"
)

// CloseTimeout is how long a closing connection may take to accept its final replies.
const CloseTimeout = time.Second

// A Leftover is a direct message that was taken or copied out of a queue. It owns its bytes, has no
// recipient set, and still counts as queued in the ledger. Whoever tries to store it must report
// the result to [Entries.Stored].
type Leftover struct {
	msg.Message
	Meta
	Skipped bool // see Queue.Skip

	copy *inboxCopy // nil if the message has left the queue
}

func newLeftover(s *slot, data []byte) Leftover {
	if !s.large { // a large slot's buffer is never reused
		data = bytes.Clone(data)
	}
	return Leftover{
		Message: msg.Message{From: s.from, ID: s.id, Form: s.form, Flags: s.flags, Data: data, TTL: s.ttl, Ephemeral: s.ephemeral},
		Meta:    Meta{Received: s.received, Shared: s.alsoShared},
		Skipped: s.skipped, copy: s.copy,
	}
}

// Halt interrupts the writer, empties the queue, and returns, in order, the direct messages that
// were nowhere else. Unless a message may have been cut off, the queue still accepts replies.
func (q *Queue) Halt() []Leftover {
	q.Stop()
	_ = q.writer.conn.SetWriteDeadline(time.Unix(1, 0))
	q.waitWhile(context.Background(), func() bool { return q.state == active })
	left := q.takeAll()
	_ = q.writer.conn.SetWriteDeadline(time.Now().Add(CloseTimeout))
	return left
}

func (q *Queue) takeAll() (left []Leftover) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.controlOnly = q.writing == nil && !q.fair.writing()
	q.stopped = !q.controlOnly
	q.dropFair()
	for _, b := range q.window.batches {
		left = q.takeBatch(left, b)
	}
	if q.writing != nil {
		for i := q.written; i < len(q.writing.slots); i++ {
			if s := &q.writing.slots[i]; s.acked {
				q.config.Ledger.Move(ledger.Queued, ledger.Delivered, q.finish(s))
			}
		}
		left = q.takeBatch(left, q.writing)
	}
	if q.pending != nil {
		q.pending.index()
		left = q.takeBatch(left, q.pending)
	}
	q.writing, q.pending, q.usage, q.entries.queued = nil, nil, usage{}, 0
	q.window.clear()
	q.wakeWaiters()
	return left
}

// takeBatch appends the leftovers of b to left, and frees b.
func (q *Queue) takeBatch(left []Leftover, b *batch) []Leftover {
	published := 0
	for i := range b.slots {
		s := &b.slots[i]
		if s.isOnlyCopy() {
			left = append(left, newLeftover(s, b.data[i]))
		}
		if s.copy != nil && s.class != finished {
			q.entries.slotEnded(s.copy, TakenBack)
		}
		if s.isPublished() {
			published++
		}
		if s.shared != nil {
			s.shared.release()
		}
	}
	q.config.Ledger.Move(ledger.Queued, ledger.DroppedGone, published)
	b.free()
	return left
}

// Spill returns, in order, the direct messages that can be stored and are not yet. Pending ones
// leave the queue. Those that are being written or await acknowledgement stay, and are copied.
func (q *Queue) Spill() []Leftover { return q.spill(false) }

// Vacate is like Spill, but also drops the pending messages that were read from the inbox.
func (q *Queue) Vacate() []Leftover { return q.spill(true) }

func (q *Queue) spill(dropEntries bool) (left []Leftover) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.tally.post(q.config.Ledger) // Update the ledger before the caller moves the leftovers on.
	q.forgetRefusedCopies()
	for _, b := range q.window.batches {
		left = q.entries.copyBatch(left, b)
	}
	if q.writing != nil {
		left = q.entries.copyBatch(left, q.writing)
	}
	if q.pending == nil {
		return left
	}
	q.pending.index()
	for i := range q.pending.slots {
		switch s := &q.pending.slots[i]; {
		case s.isOnlyCopy() && !s.ephemeral:
			left = append(left, newLeftover(s, q.pending.data[i]))
			q.drop(s)
		case dropEntries && s.class == direct && s.seq != 0:
			q.entries.queued--
			q.drop(s)
		}
	}
	q.compact()
	return left
}

// CopyUnacked returns copies of the unacknowledged, unstored messages that were written before the
// given time. next is when the following ones were written, or zero if the window is empty.
func (q *Queue) CopyUnacked(before time.Time) (left []Leftover, next time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.forgetRefusedCopies()
	for _, b := range q.window.batches {
		if b.writtenAt.After(before) {
			return left, b.writtenAt
		}
		left = q.entries.copyBatch(left, b)
	}
	if q.window.messages == 0 {
		q.window.watched = false
		return left, time.Time{}
	}
	return left, time.Now()
}

// recopyInterval keeps a store that is full or failing from being offered the whole window for each new message.
const recopyInterval = time.Second

// forgetRefusedCopies lets the messages whose copies the inbox has refused be copied again, ahead of later ones. Otherwise they
// would be stored behind those if the session ended.
func (q *Queue) forgetRefusedCopies() {
	e := &q.entries
	if !e.hasRefused || time.Since(e.recopiedAt) < recopyInterval {
		return
	}
	e.hasRefused = false
	e.recopiedAt = time.Now()
	for _, b := range q.window.batches {
		for i := range b.slots {
			if s := &b.slots[i]; s.isOnlyCopy() && s.copy != nil {
				e.slotEnded(s.copy, TakenBack)
				s.copy = nil
			}
		}
	}
}
