package sendq

import (
	"context"

	"github.com/sotto-relay/sotto/transport"
)

// A page is a large reply, which its sender paces with WaitForPageRoom. It passes a full window as other
// replies do, and takes no room from them or from messages.

// PushPage queues a page.
func (q *Queue) PushPage(kind transport.Kind, data []byte) Result {
	q.mu.Lock()
	defer q.mu.Unlock()
	if r := q.reserve(page, len(data)); r != Pushed {
		return r
	}
	return q.added(q.appendSlot(page, kind, false, append(q.pending.buf, data...)))
}

// WaitForPageRoom waits until the unwritten pages have less than limit bytes, and cannot use up the
// queue's slots. It returns false if ctx is done first.
func (q *Queue) WaitForPageRoom(ctx context.Context, limit int) bool {
	if !q.hasPageRoom(limit) {
		progress := q.Progress(pageWaiter)
		defer q.EndProgress(pageWaiter)
		for !q.hasPageRoom(limit) && ctx.Err() == nil {
			select {
			case <-progress:
			case <-ctx.Done():
			}
		}
	}
	return ctx.Err() == nil
}

func (q *Queue) hasPageRoom(limit int) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.usage.pages == 0 || q.usage.pages < limit && 2*q.usage.slots < q.config.Messages
}
