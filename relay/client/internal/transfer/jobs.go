package transfer

import (
	"context"
	"sync"

	"github.com/sotto-relay/sotto/internal/chans"
)

// Limits of a jobQueue. They exceed what a relay's delivery window of 256 messages and 8 MiB
// can hold.
const (
	maxJobs     = 512
	maxJobBytes = 24 << 20
)

// A jobQueue passes work to the receiver's goroutine, in order. It is safe for concurrent use.
type jobQueue struct {
	ready chan struct{} // signalled when a job is added

	mu    sync.Mutex
	jobs  []job
	bytes int // held by the queued jobs and the running one
}

type job struct {
	bytes int
	run   func()
}

// tryPost adds a job that the network has caused, or returns ErrBusy.
func (q *jobQueue) tryPost(bytes int, run func()) error {
	q.mu.Lock()
	full := len(q.jobs) > maxJobs || q.bytes > maxJobBytes
	q.mu.Unlock()
	if full {
		return ErrBusy
	}
	q.post(bytes, run)
	return nil
}

// post adds a job that holds the given amount of memory, regardless of the limits.
func (q *jobQueue) post(bytes int, run func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.jobs = append(q.jobs, job{bytes, run})
	q.bytes += bytes
	chans.Signal(q.ready)
}

// runNext runs the oldest job without holding the lock, and reports whether there was one.
func (q *jobQueue) runNext() bool {
	q.mu.Lock()
	if len(q.jobs) == 0 {
		q.mu.Unlock()
		return false
	}
	next := q.jobs[0]
	q.jobs[0] = job{}
	q.jobs = q.jobs[1:]
	q.mu.Unlock()

	next.run()

	q.mu.Lock()
	defer q.mu.Unlock()
	q.bytes -= next.bytes
	return true
}

// IsIdle waits until the messages that were taken so far are handled, and then reports whether no file is being received.
func (m *Manager) IsIdle(ctx context.Context) bool {
	idle := make(chan bool, 1)
	m.in.jobs.post(0, func() { idle <- len(m.in.active) == 0 })
	select {
	case isIdle := <-idle:
		return isIdle
	case <-ctx.Done():
	case <-m.in.life.Done():
	}
	return false
}
