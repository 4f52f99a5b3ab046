package drain

import (
	"container/list"
	"context"
	"sync"
)

// A Queue lists the letters, publications and log entries that the relay has not accepted yet.
type Queue struct {
	mu       sync.Mutex
	items    list.List // of *Item, oldest first
	added    uint64
	failures Failures
	closed   bool
	advanced event // the oldest item has ended
}

// A Kind says what becomes of a message if the client ends first.
type Kind struct {
	Stored  bool // the next client with the same Store will send it
	Awaited bool // a call is waiting for its result, and reports a failure
}

// An Item stands for a message in a Queue, whose lock guards it.
type Item struct {
	kind    Kind
	number  uint64
	element *list.Element // nil while it is not in the Queue
}

// Failures describes the items that have failed while no call was waiting for them.
type Failures struct {
	Count  uint64
	Latest error
}

// Left counts the items for which no call is waiting.
type Left struct{ Stored, Dropped int }

// Add appends an item, unless the Queue already has it.
func (q *Queue) Add(item *Item, kind Kind) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if item.element == nil && !q.closed {
		q.added++
		item.kind = kind
		item.number = q.added
		item.element = q.items.PushBack(item)
	}
}

// Done removes an item, if the Queue has it. err is nil if it was accepted or withdrawn.
func (q *Queue) Done(item *Item, err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if item.element == nil || q.closed {
		return
	}
	if err != nil && !item.kind.Awaited {
		q.failures = Failures{Count: q.failures.Count + 1, Latest: err}
	}
	if item.element == q.items.Front() {
		q.advanced.fire()
	}
	q.items.Remove(item.element)
	item.element = nil
}

// Wait returns nil when the items that were added before it have ended, or else ctx.Err().
func (q *Queue) Wait(ctx context.Context) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	last := q.added
	for q.items.Len() > 0 && q.items.Front().Value.(*Item).number <= last {
		advanced := q.advanced.await(false)
		q.mu.Unlock()
		err := wait(ctx, advanced)
		q.mu.Lock()
		if err != nil {
			return err
		}
	}
	return nil
}

// Failures returns all failures so far.
func (q *Queue) Failures() Failures {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.failures
}

// Close returns what is left. The Queue no longer changes afterwards, so further calls return the same.
func (q *Queue) Close() Left {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed = true
	var left Left
	for e := q.items.Front(); e != nil; e = e.Next() {
		item := e.Value.(*Item)
		switch {
		case item.kind.Awaited:
		case item.kind.Stored:
			left.Stored++
		default:
			left.Dropped++
		}
	}
	return left
}
