package logstore

import (
	"sync"

	"github.com/sotto-relay/sotto/relay/internal/sendq"
)

const (
	maxRefreshes        = 64 // tails at once; a database answers their queries in batches
	maxRoutineRefreshes = 8  // so that they leave processors and memory for loads to new entries
)

// A refresher calls tail.refresh, for each tail on one goroutine at a time. It has goroutines only while tails are
// waiting, and each tail waits at most once in each queue. It is safe for concurrent use.
type refresher struct {
	keeper *keeper

	mu      sync.Mutex
	woken   []*tail
	routine []*tail // these are woken one by one when there is nothing else to do; see keeper.WakeAll
	workers int
}

// add has a tail refreshed. It does not block.
func (q *refresher) add(t *tail) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.enqueue(t) {
		q.startWorker()
	}
}

// addRoutine has tails woken without delaying the others. They replace those that are left of the last call.
func (q *refresher) addRoutine(tails []*tail) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.routine = tails
	for range min(len(tails), maxRoutineRefreshes-q.workers) {
		q.startWorker()
	}
}

// enqueue reports whether the tail was idle. The caller holds q.mu.
func (q *refresher) enqueue(t *tail) bool {
	wasIdle := t.state.request()
	if wasIdle {
		q.woken = append(q.woken, t)
	}
	return wasIdle
}

// startWorker is called with q.mu held.
func (q *refresher) startWorker() {
	if q.workers < maxRefreshes {
		q.workers++
		q.keeper.Tasks.Go(q.work)
	}
}

func (q *refresher) work() {
	var f sendq.Flusher
	for t := q.next(nil); t != nil; t = q.next(t) {
		f.Hold()
		t.refresh(&f)
		f.Release()
	}
}

// next ends the refresh of a tail, which may be nil, and returns the next one. If there is none, the worker must end.
func (q *refresher) next(last *tail) *tail {
	q.mu.Lock()
	defer q.mu.Unlock()
	if last != nil && last.state.finish() {
		q.enqueue(last)
	}
	for len(q.woken) == 0 && len(q.routine) > 0 && q.workers <= maxRoutineRefreshes {
		q.routine[0].wakes.Add(1)
		q.enqueue(q.routine[0])
		q.routine[0], q.routine = nil, q.routine[1:]
	}
	if len(q.woken) == 0 {
		q.woken = nil
		q.workers--
		return nil
	}
	t := q.woken[0]
	q.woken[0], q.woken = nil, q.woken[1:]
	t.state = running
	return t
}
