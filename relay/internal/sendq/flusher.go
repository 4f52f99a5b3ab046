package sendq

import (
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
)

// A Flusher postpones the flushing of queues, so that a burst of messages costs one write per
// queue, and so that nothing is written under a lock:
//
//	if f.Hold() {
//		defer f.Release()
//	}
//
// It is safe for concurrent use. The zero value flushes immediately.
type Flusher struct {
	mu      sync.Mutex
	holding bool
	urgent  atomic.Bool
	queues  []*Queue
}

// Hold starts postponing flushes. It returns false if somebody else already has; otherwise the
// caller must call Release or HandOver.
func (f *Flusher) Hold() (started bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	started, f.holding = !f.holding, true
	return started
}

// Schedule flushes q at the next Release, or immediately if flushes are not being postponed.
func (f *Flusher) Schedule(q *Queue) {
	f.mu.Lock()
	if f.holding {
		f.queues = append(f.queues, q)
		if q.crowded.Load() {
			f.urgent.Store(true)
		}
		f.mu.Unlock()
		return
	}
	f.mu.Unlock()
	q.Flush()
}

// Urgent reports whether a scheduled queue is half full. The holder should then call Release, so that the
// queue does not overflow before anybody has tried to write it.
func (f *Flusher) Urgent() bool { return f.urgent.Load() }

// Release stops postponing flushes and carries out the scheduled ones.
func (f *Flusher) Release() {
	f.mu.Lock()
	queues := f.queues
	f.holding, f.queues = false, nil
	f.urgent.Store(false)
	f.mu.Unlock()
	flushAll(queues)
	clear(queues)
	f.mu.Lock()
	if f.queues == nil {
		f.queues = queues[:0] // Keep the slice for reuse.
	}
	f.mu.Unlock()
}

// minQueuesPerGoroutine is the number of writes that is worth starting a goroutine for.
const minQueuesPerGoroutine = 32

// flushAll spreads many queues over the cores. It waits for all of them, so that a publisher cannot
// fill the queues faster than they are written.
func flushAll(queues []*Queue) {
	goroutines := len(queues) / minQueuesPerGoroutine
	if goroutines > 1 {
		goroutines = min(goroutines, runtime.GOMAXPROCS(0))
	}
	if goroutines <= 1 {
		flushEach(queues)
		return
	}
	var wg sync.WaitGroup
	for part := range slices.Chunk(queues, (len(queues)+goroutines-1)/goroutines) {
		wg.Go(func() { flushEach(part) })
	}
	wg.Wait()
}

func flushEach(queues []*Queue) {
	for _, q := range queues {
		q.Flush()
	}
}

// HandOver is like Release, but leaves the scheduled flushes to another Flusher.
func (f *Flusher) HandOver(to *Flusher) {
	f.mu.Lock()
	queues := f.queues
	f.holding, f.queues = false, nil
	f.urgent.Store(false)
	f.mu.Unlock()
	for _, q := range queues {
		to.Schedule(q)
	}
}
