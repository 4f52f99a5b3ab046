package sendq

import (
	"context"
	"slices"

	"github.com/sotto-relay/sotto/internal/budget"
	"github.com/sotto-relay/sotto/internal/netconn"
	"github.com/sotto-relay/sotto/transport"
)

// A page is a binary reply, which its sender paces with WaitForPageRoom. It passes a full window as other
// replies do, and takes no room from them or from messages.

// SmallPageBytes is the size up to which a page needs no budget.Hold. A queue has so few of these pages
// that they stay within budget.Exempt.
const SmallPageBytes = budget.Exempt / 4

// A heldPage is the part of a page that is not in its slot's buffer.
type heldPage struct {
	body []byte // nil if the buffer has it too
	hold budget.Hold
}

// PushPage queues a copy of a small page.
func (q *Queue) PushPage(data []byte) Result {
	q.mu.Lock()
	defer q.mu.Unlock()
	if r := q.reserve(page, len(data)); r != Pushed {
		return r
	}
	return q.added(q.appendSlot(page, transport.Binary, false, append(q.pending.buf, data...)))
}

// SharesPages reports whether PushHeldPage refers to the body of a page instead of copying it.
func (q *Queue) SharesPages() bool {
	_, ok := q.writer.conn.(netconn.PrefixWriter)
	return ok
}

// PushHeldPage queues a page that consists of a short prefix and a body, which must not change afterwards.
// It takes over prefix and hold, which it releases when the page has been written, or will not be.
func (q *Queue) PushHeldPage(prefix, body []byte, hold budget.Hold) Result {
	size := len(prefix) + len(body)
	if !q.SharesPages() {
		prefix, body = slices.Concat(prefix, body), nil
	}
	buffer := ownBuffer(prefix)
	buffer.page = &heldPage{body, hold}
	q.mu.Lock()
	defer q.mu.Unlock()
	if r := q.reserve(page, size); r != Pushed {
		buffer.release()
		return r
	}
	s := q.pending.newSlot(page, transport.Binary)
	s.size, s.shared, s.prefixed = int32(size), buffer, body != nil
	return q.added(s)
}

// WaitForPageRoom waits until the unwritten pages have less than limit bytes, the small ones among them
// less than SmallPageBytes, and they cannot use up the queue's slots. It returns false if ctx is done first.
func (q *Queue) WaitForPageRoom(ctx context.Context, limit int) bool {
	q.waitWhile(ctx, func() bool { return q.lacksPageRoom(limit) })
	return ctx.Err() == nil
}

// HasPageRoom reports whether WaitForPageRoom would return at once.
func (q *Queue) HasPageRoom(limit int) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return !q.lacksPageRoom(limit)
}

func (q *Queue) lacksPageRoom(limit int) bool {
	u := &q.usage
	return u.pages > 0 && (u.pages >= limit || u.pages-u.heldPages >= SmallPageBytes || 2*u.slots >= q.config.Messages)
}
