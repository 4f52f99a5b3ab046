package sendq

import (
	"slices"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/relay/msg"
	"github.com/sotto-relay/sotto/transport"
)

// A class determines what happens to a slot that finds no room or is never written.
type class uint8

const (
	control     class = iota // a reply: never dropped, but lost with the connection
	direct                   // goes to the inbox
	publication              // the oldest are dropped
	retained                 // a retained value: never dropped, but lost with the connection
	page                     // see PushPage
	stamp                    // see Options.Stamp
	unacked                  // a direct message that has been written and awaits acknowledgement
	finished                 // written, acknowledged, dropped or moved
)

// A slot describes one message in a queue, with all that is needed to store it.
type slot struct {
	shared   *sharedBuffer // if nil, the bytes are in the batch's buffer
	copy     *inboxCopy
	from     msg.Address // For a publication, from is the filter that it matched, or its group.
	received time.Duration
	ttl      time.Duration
	seq      uint64 // For a publication, seq is its Serial.
	id       msg.ID
	size     int32
	class    class
	kind     transport.Kind
	flags    uint8
	form     uint8

	ephemeral  bool
	alsoShared bool // see Meta.Shared
	acked      bool // acknowledged before the write had returned
	large      bool // see minLargeBytes
	pooled     bool // see minPooledBytes
	skipped    bool // see Queue.Skip
	announces  bool // it concerns the next slot, so no turn ends between them
	prefixed   bool // the message goes on in shared.page
	wildcard   bool // see Publication.MatchedByWildcard
	toGroup    bool // it is a publication to a group
}

func (s *slot) isDirect() bool    { return s.class == direct || s.class == unacked }
func (s *slot) isPublished() bool { return s.class == publication || s.class == retained }

// isStored reports whether the message is in the inbox or on its way there.
func (s *slot) isStored() bool { return s.seq != 0 || s.copy != nil && !s.copy.refused() }

// entry returns the inbox entry of a slot for which isStored is true.
func (s *slot) entry() *inboxCopy {
	if s.seq != 0 {
		return &inboxCopy{putDone: true, seq: s.seq}
	}
	return s.copy
}

// isOnlyCopy reports whether losing the slot would lose an undelivered direct message.
func (s *slot) isOnlyCopy() bool { return s.isDirect() && !s.acked && !s.isStored() }

// A batch is a sequence of slots with their bytes.
type batch struct {
	slots []slot
	buf   []byte
	data  [][]byte // the bytes of each slot; see index

	// While the batch is pending.
	removed, removedBytes int // These count the slots and bytes that compact can reclaim.
	firstPublication      int // no earlier slot is a publication
	firstWildcard         int // No slot before firstWildcard is a publication that matched by a wildcard.

	// Once writing has begun.
	writtenAt    time.Time
	unacked      int // number of slots of that class
	firstUnacked int // no earlier slot is of that class
}

var batchPool = sync.Pool{New: func() any { return new(batch) }}

func newBatch() *batch { return batchPool.Get().(*batch) }

func (b *batch) free() {
	const maxPooledBytes, maxPooledSlots = 1 << 20, 4 << 10
	if cap(b.buf) > maxPooledBytes || cap(b.slots) > maxPooledSlots {
		return
	}
	clear(b.slots)
	clear(b.data)
	*b = batch{slots: b.slots[:0], buf: b.buf[:0], data: b.data[:0]}
	batchPool.Put(b)
}

// bufferFor returns the buffer to which the bytes of a new slot are appended.
func (b *batch) bufferFor(large bool) []byte {
	if large {
		return nil
	}
	return b.buf
}

func (b *batch) newSlot(c class, kind transport.Kind) *slot {
	n := len(b.slots)
	b.slots = slices.Grow(b.slots, 1)[:n+1] // slots beyond the length are always zero
	s := &b.slots[n]
	s.class, s.kind = c, kind
	return s
}

// remove marks a slot for compact. The caller has released or taken over its shared buffer.
func (b *batch) remove(s *slot) {
	if s.shared != nil {
		s.shared, s.size = nil, 0
	}
	s.class = finished
	b.removed++
	b.removedBytes += int(s.size)
}

// compact deletes the removed slots and their bytes.
func (b *batch) compact() {
	from, to, kept := 0, 0, 0
	for _, s := range b.slots {
		n := int(s.size)
		if s.shared != nil {
			n = 0
		}
		if s.class != finished {
			copy(b.buf[to:], b.buf[from:from+n])
			to += n
			b.slots[kept] = s
			kept++
		}
		from += n
	}
	clear(b.slots[kept:])
	b.slots, b.buf = b.slots[:kept], b.buf[:to]
	b.firstPublication, b.firstWildcard, b.removed, b.removedBytes = 0, 0, 0, 0
}

func (b *batch) oldestPublication() *slot {
	for ; b.firstPublication < len(b.slots); b.firstPublication++ {
		if s := &b.slots[b.firstPublication]; s.class == publication {
			return s
		}
	}
	return nil
}

func (b *batch) oldestWildcard() *slot {
	for ; b.firstWildcard < len(b.slots); b.firstWildcard++ {
		if s := &b.slots[b.firstWildcard]; s.class == publication && s.wildcard {
			return s
		}
	}
	return nil
}

// index fills b.data.
func (b *batch) index() {
	start := 0
	b.data = b.data[:0]
	for i := range b.slots {
		s := &b.slots[i]
		if s.shared != nil {
			b.data = append(b.data, s.shared.data)
			continue
		}
		end := start + int(s.size)
		b.data = append(b.data, b.buf[start:end:end])
		start = end
	}
}

// shrunk frees a batch that has been written, and returns a copy without spare capacity.
func (b *batch) shrunk() *batch {
	c := *b
	c.slots, c.data, c.buf = slices.Clone(b.slots), slices.Clone(b.data), make([]byte, 0, len(b.buf))
	for i := range c.slots {
		if c.slots[i].class == finished {
			c.data[i] = nil
		} else if c.slots[i].shared == nil {
			start := len(c.buf)
			c.buf = append(c.buf, b.data[i]...)
			c.data[i] = c.buf[start:]
		}
	}
	b.free()
	return &c
}

// bytesOf returns the bytes of a slot of an indexed batch.
func (b *batch) bytesOf(s *slot) []byte {
	i := 0
	for &b.slots[i] != s {
		i++
	}
	return b.data[i]
}

// findUnacked searches the slots before end. If first is not nil, it finds only a repeat of that slot.
func (b *batch) findUnacked(key messageKey, first *slot, end int) *slot {
	for b.firstUnacked < end && b.slots[b.firstUnacked].class == finished {
		b.firstUnacked++
	}
	for i := b.firstUnacked; i < end; i++ {
		if s := &b.slots[i]; s.class == unacked && s.matches(key, first) {
			return s
		}
	}
	return nil
}

// A messageKey identifies a direct message among those for one recipient.
type messageKey struct {
	from msg.Address
	id   msg.ID
}

func (s *slot) matches(key messageKey, first *slot) bool {
	return s.id == key.id && s.from == key.from && (first == nil || s.repeats(first))
}

// repeats reports whether s, which has the key of the stored slot first, is a further delivery that is not known to have an
// inbox entry of its own.
func (s *slot) repeats(first *slot) bool {
	if s == first || s.acked || s.seq != 0 {
		return false
	}
	return s.copy == nil || s.copy.seq == 0 || first.entry().mayBe(s.copy.seq)
}
