package sqlitestore

import (
	"fmt"
	"slices"
	"sync"

	"github.com/sotto-relay/sotto/inbox"
)

const (
	// New entries are refused while the queue holds putLimit bytes. The rest of it is for the other changes, so
	// that a flood of messages does not keep delivered ones from being deleted.
	putLimit   = 32 << 20
	queueLimit = 2 * putLimit

	changeOverhead = 512 // bytes of memory

	// The limits of a batch, for which readers have to wait.
	batchChanges = 256
	batchBytes   = 4 << 20
)

var errBehind = fmt.Errorf("%w: the disk cannot keep up; try again later", inbox.ErrStorageFull)

// A change is a part of a transaction.
type change struct {
	size  int               // of the data that it holds in memory
	apply func(*conn) error // an error fails the whole batch, so a refusal must not be one
	done  func(error)       // called with the result of the commit
}

// A queue holds the changes that wait for the committer. It is safe for concurrent use.
type queue struct {
	mu      sync.Mutex
	ready   sync.Cond
	changes []change
	bytes   int
	closed  bool
}

func newQueue() *queue {
	q := new(queue)
	q.ready.L = &q.mu
	return q
}

// add queues a change, unless the queue is closed or already holds limit bytes. It does not wait.
func (q *queue) add(c change, limit int) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return inbox.ErrClosed
	}
	if q.bytes >= limit {
		return errBehind
	}
	q.changes = append(q.changes, c)
	q.bytes += c.size + changeOverhead
	q.ready.Signal()
	return nil
}

// take waits for changes, and returns the oldest ones. It returns none once the queue is closed and empty.
func (q *queue) take() []change {
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.changes) == 0 && !q.closed {
		q.ready.Wait()
	}
	n, bytes := 0, 0
	for n < min(len(q.changes), batchChanges) && bytes < batchBytes {
		bytes += q.changes[n].size + changeOverhead
		n++
	}
	batch := slices.Clone(q.changes[:n])
	q.changes = slices.Delete(q.changes, 0, n)
	q.bytes -= bytes
	return batch
}

func (q *queue) close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed = true
	q.ready.Signal()
}
