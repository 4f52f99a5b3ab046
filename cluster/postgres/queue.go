package postgres

import (
	"context"
	"fmt"
	"sync"

	"github.com/sotto-relay/sotto/inbox"
)

// A relay pauses its senders long before a queue reaches these limits.
const (
	maxQueued      = 1 << 20
	maxQueuedBytes = 512 << 20
)

// maxBatchBytes ends a batch after the request that exceeds it.
const maxBatchBytes = 4 << 20

var errQueueFull = fmt.Errorf("%w: too much is waiting for the database", inbox.ErrStorageFull)

// A queue runs operations in order and in batches: what arrives during one batch forms the next.
// It has a goroutine only while it has work.
type queue[T any] struct {
	maxBatch int
	run      func(*session, []T) error // all of a batch belong to one session

	mu      sync.Mutex
	waiting []request[T]
	bytes   int
	running bool
	closed  bool
	worker  sync.WaitGroup
}

type request[T any] struct {
	session *session
	op      T
	size    int
	done    func(error)
}

// push adds an operation of about size bytes. Unless push fails, done is called with the error of
// the operation's batch.
func (q *queue[T]) push(s *session, op T, size int, done func(error)) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case q.closed:
		return inbox.ErrClosed
	case len(q.waiting) >= maxQueued || size > maxQueuedBytes-q.bytes:
		return errQueueFull
	}
	q.waiting = append(q.waiting, request[T]{s, op, size, done})
	q.bytes += size
	if !q.running {
		q.running = true
		q.worker.Go(q.work)
	}
	return nil
}

// do runs an operation and waits for it. After an error the operation may still be running, so the
// caller must not read its results.
func (q *queue[T]) do(ctx context.Context, s *session, op T, size int) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	result := make(chan error, 1)
	if err := q.push(s, op, size, func(err error) { result <- err }); err != nil {
		return err
	}
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (q *queue[T]) work() {
	for batch := q.take(); len(batch) > 0; batch = q.take() {
		ops := make([]T, len(batch))
		for i, r := range batch {
			ops[i] = r.op
		}
		err := q.run(batch[0].session, ops)
		for _, r := range batch {
			r.done(err)
		}
		clear(batch)
	}
}

// take removes the next batch. If that is empty, the worker must end.
func (q *queue[T]) take() []request[T] {
	q.mu.Lock()
	defer q.mu.Unlock()
	n, size := 0, 0
	for n < min(len(q.waiting), q.maxBatch) && size < maxBatchBytes && q.waiting[n].session == q.waiting[0].session {
		size += q.waiting[n].size
		n++
	}
	batch := q.waiting[:n:n]
	q.waiting, q.bytes = q.waiting[n:], q.bytes-size
	if n == 0 {
		q.waiting, q.running = nil, false
	}
	return batch
}

// close refuses new operations and waits for the others.
func (q *queue[T]) close() {
	q.mu.Lock()
	q.closed = true
	q.mu.Unlock()
	q.worker.Wait()
}
