package disk

import (
	"sync"

	"github.com/sotto-relay/sotto/internal/chans"
)

// queueBytes limits the data of the puts that are not durable yet.
const queueBytes = 64 << 20

// A queue holds the ops that wait for the committer.
type queue struct {
	mu     sync.Mutex
	ops    []op
	bytes  int // bytes is the size of the data of the puts whose groups are not written yet.
	ended  bool
	signal chan struct{} // signal has a capacity of one.

	// Used only by next.
	taken []op // moved here from ops
	at    int  // how many of them have been returned
}

// push returns false after end.
func (q *queue) push(o op) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.ended {
		return false
	}
	q.ops = append(q.ops, o)
	q.wake()
	return true
}

// reserve counts the data of a put that will be pushed, and reports whether there is room for it.
func (q *queue) reserve(n int) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.bytes > 0 && q.bytes+n > queueBytes {
		return false
	}
	q.bytes += n
	return true
}

// release undoes reserve.
func (q *queue) release(n int) {
	q.mu.Lock()
	q.bytes -= n
	q.mu.Unlock()
}

func (q *queue) end() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.ended = true
	q.wake()
}

func (q *queue) wake() { chans.Signal(q.signal) }

// next returns the oldest op. If there is none, over reports whether the queue has ended.
func (q *queue) next() (o op, over bool) {
	if q.at == len(q.taken) {
		clear(q.taken)
		q.mu.Lock()
		q.ops, q.taken, over = q.taken[:0], q.ops, q.ended
		q.mu.Unlock()
		q.at = 0
	}
	if len(q.taken) == 0 {
		return nil, over
	}
	q.at++
	return q.taken[q.at-1], false
}
