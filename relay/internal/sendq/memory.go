package sendq

import "github.com/sotto-relay/sotto/internal/budget"

const (
	// minLargeBytes is the size from which a direct message has a buffer of its own and does not
	// count against the size of its queue. Otherwise the next message would move it to the inbox.
	// No dialect accepts such messages by default.
	minLargeBytes = 4<<20 + 4<<10

	// minPooledBytes is the size from which a message that will await its acknowledgement has a pooled buffer
	// of its own. A batch of such messages would be copied whenever it grows, or is split to fit the window.
	minPooledBytes = 1 << 10

	// tightQueueBytes limits every queue for small messages while the budget is spent, since their
	// senders never wait for it.
	tightQueueBytes = 8 << 20
)

// usage sums up a set of slots.
type usage struct {
	slots, bytes                  int
	control, large, pooled, pages int // parts of bytes
	heldPages                     int // part of pages; see PushHeldPage
	wildcardSlots, wildcardBytes  int // see Publication.MatchedByWildcard
}

// add adds a slot if sign is 1, and subtracts it if sign is -1.
func (u *usage) add(s *slot, sign int) {
	n := sign * int(s.size)
	u.slots += sign
	u.bytes += n
	if s.wildcard {
		u.wildcardSlots += sign
		u.wildcardBytes += n
	} else if s.large {
		u.large += n
	} else if s.pooled {
		u.pooled += n
	} else if s.class == control {
		u.control += n
	} else if s.class == page {
		if u.pages += n; s.shared != nil {
			u.heldPages += n
		}
	}
}

// isCrowded reports whether u has reached half of any limit.
func (u *usage) isCrowded(c *Config) bool {
	return 2*u.slots >= c.Messages || 2*u.bytes >= c.Bytes || 2*u.control >= c.ControlBytes
}

// A charge is a queue's account with the server's memory budget.
type charge struct {
	budget *budget.Budget // nil once the connection has ended
	bytes  int
}

func (c *charge) set(n int) {
	if n != c.bytes && c.budget != nil {
		c.budget.Add(n - c.bytes)
		c.bytes = n
	}
}

// queueLimit returns the size of the queue that applies to a message of n bytes.
func (c *charge) queueLimit(configured, n int) int {
	if configured > tightQueueBytes && n <= 2*budget.Exempt && c.budget != nil && c.budget.Spent() {
		return tightQueueBytes
	}
	return configured
}

// isLarge reports whether a message of n bytes gets a large slot.
func (q *Queue) isLarge(c class, n int) bool {
	return n >= minLargeBytes && (c == direct || c == control) && !q.window.enabled && !q.controlOnly && q.charge.budget != nil
}

// chargeBuffers updates the charge after the queue's buffers have changed.
func (q *Queue) chargeBuffers() {
	n := q.usage.pooled + q.window.excess() + q.fair.held() - budget.Exempt
	if q.pending != nil {
		n += len(q.pending.buf)
	}
	if q.writing != nil {
		n += len(q.writing.buf)
	}
	if n > 0 || q.charge.bytes > 0 {
		q.charge.set(max(n, 0))
	}
}

// ReleaseBudget returns what is charged for a queue that has been halted.
func (q *Queue) ReleaseBudget() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.charge.set(0)
	q.charge.budget = nil
}
