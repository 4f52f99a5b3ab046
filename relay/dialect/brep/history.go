package brep

import "github.com/sotto-relay/sotto/frame"

// A history lists the recent messages of one sender in a ring, and finds them by the hash of their
// id. Messages are numbered in their order, and the numbers wrap around. The zero value has no room.
//
// The index is a hash table whose chains run from newer to older messages. A search stops where a chain
// leaves the ring, so forgetting a message does not touch the index.
type history struct {
	entries     []entry  // the length is a power of two, at most 1<<15
	details     []detail // details has one item for each entry. It is nil while all would be zero.
	chains      []chain  // chains is indexed by hash.
	first, next uint16   // the numbers of the oldest message and of the next one

	// forgotUnread is set once a message has been dropped that was still in an inbox. From then on, an id that seems
	// to be new may be one for which another session is waiting.
	forgotUnread bool
}

// A chain is the head of a list of messages. Its filter answers most searches for a new id without
// reading any entry, which is rarely in the processor's cache.
type chain struct {
	newest uint16 // the number of a message
	filter uint16 // has the filterBits of all messages in the list
}

func filterBits(id uint64) uint16 { return 1<<(id>>60) | 1<<(id>>56&15) }

// An entry is the part of a message's record that every message needs.
type entry struct {
	id      uint64 // a keyed hash
	content uint32 // a keyed hash that tells apart messages with the same id
	to      uint32 // see sent.hashDestination
	earlier uint16 // the number of the next message in the chain
	tick    uint8  // tick says when the message arrived; see memory.tick.
	status  frame.ReceiptStatus

	storeFirst bool // a direct message with FlagStore
}

func (h *history) len() int      { return int(h.next - h.first) }
func (h *history) capacity() int { return len(h.entries) }

func (h *history) entry(n uint16) *entry { return &h.entries[int(n)&(len(h.entries)-1)] }

func (h *history) chain(id uint64) *chain { return &h.chains[id&uint64(len(h.chains)-1)] }

// find returns the number of the newest message with an id.
func (h *history) find(id uint64) (n uint16, ok bool) {
	if h.first == h.next || filterBits(id)&^h.chain(id).filter != 0 {
		return 0, false
	}
	// A number that is out of date may point into the ring again after wrapping around. That only
	// adds candidates, and the search ends because it never moves to a newer message.
	n = h.chain(id).newest
	for end := h.next; n-h.first < end-h.first; end, n = n, h.entry(n).earlier {
		if h.entry(n).id == id {
			return n, true
		}
	}
	return 0, false
}

// add appends a message, in place of the oldest one if the ring is full, and returns its number.
func (h *history) add(e entry) uint16 {
	if h.len() == h.capacity() {
		h.dropOldest()
	}
	n, c := h.next, h.chain(e.id)
	if int(c.newest-h.first) >= h.len() { // all of its messages have been forgotten
		c.filter = 0
	}
	e.earlier, c.newest = c.newest, n
	c.filter |= filterBits(e.id)
	*h.entry(n) = e
	h.next++
	return n
}

func (h *history) dropOldest() {
	if h.entry(h.first).status == frame.ReceiptStored {
		h.forgotUnread = true
	}
	if h.details != nil {
		h.setDetail(h.first, detail{})
	}
	h.first++
}

func (h *history) detail(n uint16) detail {
	if h.details == nil {
		return detail{}
	}
	return h.details[int(n)&(len(h.details)-1)]
}

func (h *history) setDetail(n uint16, d detail) {
	if h.details == nil {
		if d == (detail{}) {
			return
		}
		h.details = make([]detail, len(h.entries))
	}
	h.details[int(n)&(len(h.details)-1)] = d
}

// resize changes the capacity to zero or a power of two. It keeps the newest messages and their numbers.
func (h *history) resize(capacity int) {
	for h.len() > capacity {
		h.dropOldest()
	}
	old := *h
	*h = history{first: old.first, next: old.first, forgotUnread: old.forgotUnread}
	if capacity == 0 {
		return
	}
	h.entries, h.chains = make([]entry, capacity), make([]chain, capacity)
	for n := old.first; n != old.next; n++ {
		h.setDetail(h.add(*old.entry(n)), old.detail(n))
	}
}
