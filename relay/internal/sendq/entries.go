package sendq

import (
	"hash/crc32"
	"time"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay/msg"
)

// maxSkips is how many skipped messages are remembered for a session. Further ones may be
// delivered to it again.
const maxSkips = 1 << 14

// Entries tracks the messages of a queue that are also in the inbox, because they were read from
// it or copied to it. It shares the queue's lock, which its exported methods take.
type Entries struct {
	queue *Queue

	queued    int      // slots that were read from the inbox
	delivered []uint64 // entries that can be deleted

	copies   int    // copies counts the copies whose put or slot has not ended yet.
	storing  int    // copies whose put has not ended yet
	lastCopy uint64 // the newest entry that is a copy

	hasRefused bool // see Queue.forgetRefusedCopies
	recopiedAt time.Time

	skipped map[messageKey]*inboxCopy // nil until a message is skipped
	resume  uint64                    // see ResumePoint
}

// An Original says what became of the queued message from which a [Leftover] was made.
type Original uint8

const (
	StillQueued Original = iota
	Written              // The message was written, and acknowledged if that is required.
	TakenBack
)

// An inboxCopy links a slot to its copy in the inbox. The put and the slot end in either order.
type inboxCopy struct {
	seq       uint64 // zero if the put was refused
	checksum  uint32 // checksum is the checksum of the data, if the put was refused.
	putDone   bool
	original  Original
	unordered bool // entries before the copy may be unread, so reading must not continue after it

	// first is the entry of an earlier delivery of the message, which was still unacknowledged when this one was
	// acknowledged. The inbox stores a message only once, so both may be the same entry, which then must stay.
	first *inboxCopy
}

// mayBe reports whether c is the entry seq, or may still turn out to be. It is false if c is nil.
func (c *inboxCopy) mayBe(seq uint64) bool { return c != nil && (!c.putDone || c.seq == seq) }

func (c *inboxCopy) refused() bool { return c.putDone && c.seq == 0 }

// Stored records that l has become the entry seq, or was refused if seq is zero.
func (e *Entries) Stored(l *Leftover, seq uint64) Original {
	c := l.copy
	if c == nil {
		return TakenBack
	}
	e.queue.mu.Lock()
	defer e.queue.mu.Unlock()
	c.putDone, c.seq = true, seq
	if c.refused() {
		c.checksum = crc32.ChecksumIEEE(l.Data)
		e.hasRefused = true
	}
	e.storing--
	if !c.unordered {
		e.lastCopy = max(e.lastCopy, seq)
	}
	if c.original != StillQueued {
		e.settle(c)
	}
	return c.original
}

// Delayed records that l is going to be stored behind entries that may be unread. If it is a copy, reading must
// neither continue after it nor queue it again, so it is treated like a skipped message.
func (e *Entries) Delayed(l *Leftover) {
	e.queue.mu.Lock()
	defer e.queue.mu.Unlock()
	c := l.copy
	if c == nil {
		return
	}
	c.unordered = true
	if c.original != TakenBack { // otherwise it has been skipped already, or the session no longer has it
		e.rememberSkip(messageKey{l.From, l.ID}, c)
	}
}

// TakeDelivered returns the entries that the caller must delete from the inbox.
func (e *Entries) TakeDelivered() []uint64 {
	e.queue.mu.Lock()
	defer e.queue.mu.Unlock()
	seqs := e.delivered
	e.delivered = nil
	return seqs
}

// Outstanding reports whether TakeDelivered has, or may come to have, more entries to return.
func (e *Entries) Outstanding() bool {
	e.queue.mu.Lock()
	defer e.queue.mu.Unlock()
	return e.queued > 0 || e.copies > 0 || len(e.delivered) > 0
}

// LastCopy returns the newest entry that is a copy of a queued message, and whether more copies
// are being stored. Copies are made only while the inbox has no unread entries, so everything up to
// that entry has been queued already.
func (e *Entries) LastCopy() (seq uint64, storing bool) {
	e.queue.mu.Lock()
	defer e.queue.mu.Unlock()
	return e.lastCopy, e.storing > 0
}

// ForgetCopies resets LastCopy, before an inbox is read from its start.
func (e *Entries) ForgetCopies() {
	e.queue.mu.Lock()
	defer e.queue.mu.Unlock()
	e.lastCopy = 0
}

// Skipped reports whether the session has skipped an entry. If the inbox had refused the skipped message, an entry with
// the same data takes its place. Other data under that ID, such as a resealed letter, must still be delivered.
func (e *Entries) Skipped(entry *inbox.Entry) bool {
	e.queue.mu.Lock()
	defer e.queue.mu.Unlock()
	c := e.skipped[messageKey{entry.From, entry.ID}]
	if c != nil && c.refused() && c.checksum == crc32.ChecksumIEEE(entry.Data) {
		c.seq = entry.Seq
	}
	return c.mayBe(entry.Seq)
}

// awaitsResend reports whether the session has skipped a message with the key of m, and the inbox has refused it.
func (e *Entries) awaitsResend(m *msg.Message) bool {
	if e.skipped == nil { // the usual case, which must stay cheap
		return false
	}
	c := e.skipped[messageKey{m.From, m.ID}]
	return c != nil && c.refused()
}

// HasSkipped reports whether the session has skipped a message with this sender and ID.
func (e *Entries) HasSkipped(from msg.Address, id msg.ID) bool {
	e.queue.mu.Lock()
	defer e.queue.mu.Unlock()
	return e.skipped[messageKey{from, id}] != nil
}

// Unskip marks a skipped message as delivered. If seq is not zero, the caller must delete that
// entry. If the message is still being stored, TakeDelivered returns the entry later.
func (e *Entries) Unskip(from msg.Address, id msg.ID) (seq uint64, found bool) {
	e.queue.mu.Lock()
	defer e.queue.mu.Unlock()
	key := messageKey{from, id}
	c := e.skipped[key]
	if c == nil {
		return 0, false
	}
	delete(e.skipped, key)
	c.original = Written
	return c.seq, true
}

// ResumePoint records that the session has had all entries before next, and returns the entry at
// which to continue reading. This saves reading the skipped entries again for every new one.
func (e *Entries) ResumePoint(next uint64) uint64 {
	e.queue.mu.Lock()
	defer e.queue.mu.Unlock()
	if e.skipped == nil {
		return 1
	}
	e.resume = max(e.resume, next)
	return e.resume
}

func (e *Entries) rememberSkip(key messageKey, c *inboxCopy) {
	if e.skipped == nil {
		e.skipped = make(map[messageKey]*inboxCopy)
	}
	if len(e.skipped) < maxSkips {
		e.skipped[key] = c
	}
}

func (e *Entries) newCopy() *inboxCopy {
	e.copies++
	e.storing++
	return new(inboxCopy)
}

// copyBatch appends to left a copy of each storable message of b that has none yet.
func (e *Entries) copyBatch(left []Leftover, b *batch) []Leftover {
	for i := range b.slots {
		if s := &b.slots[i]; s.isOnlyCopy() && s.copy == nil && !s.ephemeral {
			s.copy = e.newCopy()
			left = append(left, newLeftover(s, b.data[i]))
		}
	}
	return left
}

func (e *Entries) slotEnded(c *inboxCopy, how Original) {
	c.original = how
	if c.putDone {
		e.settle(c)
	}
}

// settle is called when both the put and the slot have ended.
func (e *Entries) settle(c *inboxCopy) {
	e.copies--
	if c.original == Written && c.seq != 0 && !c.first.mayBe(c.seq) {
		e.delivered = append(e.delivered, c.seq)
	}
	e.queue.wakeWaiters()
}
