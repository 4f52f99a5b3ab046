package drain

import (
	"container/list"
	"context"
	"slices"
	"sync"

	"github.com/sotto-relay/sotto/internal/chans"
)

// A Queue lists the letters, publications and log entries that the relay has not accepted yet.
type Queue struct {
	mu       sync.Mutex
	items    list.List // of *Item, oldest first
	failures Failures
	closed   bool
	changed  chans.Event // an item has ended, or a Block has changed
}

// A Kind says whether a call waits for a message, and what happens to the message if the client ends first.
type Kind struct {
	Stored   bool   // the next client with the same Store will send it
	Awaited  bool   // a call is waiting for its result, and reports a failure
	Fleeting bool   // it is an ephemeral letter, or belongs to a file transfer
	Harmless bool   // the application need not know if it is lost
	Block    *Block // may be nil
}

// A Block records whether the relay lacks room for the messages that share the Block. It is guarded by the lock of their Queue.
type Block struct {
	refusal error // the relay's refusal; nil if there is room
	stalled bool  // the lack of room has lasted so long that Wait no longer waits for the messages
}

// An Item stands for a message in a Queue, whose lock guards it.
type Item struct {
	kind    Kind
	element *list.Element // nil while it is not in the Queue
}

func (item *Item) block() Block {
	if item.kind.Block == nil {
		return Block{}
	}
	return *item.kind.Block
}

// Failures holds a number of failed items, and the error of the latest one.
type Failures struct {
	Count  uint64
	Latest error
}

// Left counts the items for which no call is waiting, except harmless ones.
type Left struct{ Stored, Dropped int }

// Add sets the kind of an item, and appends it unless the Queue already has it.
func (q *Queue) Add(item *Item, kind Kind) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return
	}
	item.kind = kind
	if item.element == nil {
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
	q.items.Remove(item.element)
	item.element = nil
	q.changed.Fire()
}

// SetBlock records the refusal because of which the messages that share b are waiting. A nil refusal means that there
// is room again.
func (q *Queue) SetBlock(b *Block, refusal error, stalled bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	*b = Block{refusal: refusal, stalled: stalled}
	q.changed.Fire()
}

// Wait waits until the items that were added before the call have ended or stalled, and reports the stalled items. It
// does not wait for harmless items that lack room. The error is ctx.Err().
func (q *Queue) Wait(ctx context.Context) (stalled Failures, err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	left, err := q.waitWhile(ctx, func(item *Item) bool {
		block := item.block()
		return block.refusal == nil || !block.stalled && !item.kind.Harmless
	})
	for _, item := range left {
		if !item.kind.Harmless && !item.kind.Awaited {
			stalled = Failures{Count: stalled.Count + 1, Latest: item.block().refusal}
		}
	}
	return stalled, err
}

// WaitForUnstored waits for the items that would be dropped if the client ended now. It waits only for items that
// were added before the call, and that the relay can be expected to accept soon.
func (q *Queue) WaitForUnstored(ctx context.Context) {
	q.mu.Lock()
	defer q.mu.Unlock()
	_, _ = q.waitWhile(ctx, func(item *Item) bool {
		kind := item.kind
		return !kind.Stored && !kind.Awaited && !kind.Fleeting && item.block().refusal == nil
	})
}

// waitWhile considers the items that are in the Queue at the time of the call. It waits until each has ended or is no
// longer worth waiting for, and returns the items that have not ended. The caller holds mu.
func (q *Queue) waitWhile(ctx context.Context, isWorthWaiting func(*Item) bool) ([]*Item, error) {
	var items []*Item
	for e := q.items.Front(); e != nil; e = e.Next() {
		items = append(items, e.Value.(*Item))
	}
	hasEnded := func(item *Item) bool { return item.element == nil }
	for slices.ContainsFunc(items, isWorthWaiting) {
		for _, item := range items {
			for !hasEnded(item) && isWorthWaiting(item) {
				changed := q.changed.Next()
				q.mu.Unlock()
				err := chans.Await(ctx, changed)
				q.mu.Lock()
				if err != nil {
					return nil, err
				}
			}
		}
		items = slices.DeleteFunc(items, hasEnded)
	}
	return items, nil
}

// Failures returns the items that have failed so far while no call was waiting for them.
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
		case item.kind.Awaited, item.kind.Harmless:
		case item.kind.Stored:
			left.Stored++
		default:
			left.Dropped++
		}
	}
	return left
}
