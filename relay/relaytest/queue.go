package relaytest

import (
	"sync"

	"github.com/sotto-relay/sotto/internal/chans"
)

// queued is how many pieces a queue holds if no size in bytes is given.
const queued = 16

// A queue holds the pieces in transit in one direction. One goroutine pushes and one pops.
type queue struct {
	pushed, popped chan struct{} // signals, with room for one

	mu     sync.Mutex
	pieces []piece
	bytes  int
}

func newQueue() *queue {
	return &queue{pushed: make(chan struct{}, 1), popped: make(chan struct{}, 1)}
}

// push adds p and waits until there is room for more; see Faults.Buffer for size. It returns
// false if stop is closed first.
func (q *queue) push(p piece, size int, stop <-chan struct{}) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.pieces = append(q.pieces, p)
	q.bytes += len(p.data)
	chans.Signal(q.pushed)
	switch {
	case size <= 0:
		return q.wait(q.popped, stop, func() bool { return len(q.pieces) <= queued })
	case q.bytes >= size:
		return q.wait(q.popped, stop, func() bool { return q.bytes <= size/3*2 })
	}
	return true
}

// pop waits for the oldest piece. It returns false if stop is closed first.
func (q *queue) pop(stop <-chan struct{}) (piece, bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.wait(q.pushed, stop, func() bool { return len(q.pieces) > 0 }) {
		return piece{}, false
	}
	p := q.pieces[0]
	q.pieces[0], q.pieces = piece{}, q.pieces[1:]
	q.bytes -= len(p.data)
	chans.Signal(q.popped)
	return p, true
}

// wait releases mu, which the caller holds, until ready returns true or stop is closed.
func (q *queue) wait(changed, stop <-chan struct{}, ready func() bool) bool {
	ok := true
	for ok && !ready() {
		q.mu.Unlock()
		select {
		case <-changed:
		case <-stop:
			ok = false
		}
		q.mu.Lock()
	}
	return ok
}
