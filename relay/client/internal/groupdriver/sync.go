package groupdriver

import (
	"context"
	"sync"
)

// Tasks runs goroutines until it is waited for.
type Tasks struct {
	mu      sync.Mutex
	closed  bool
	running sync.WaitGroup
}

// Start runs f on a goroutine, unless the client has ended.
func (t *Tasks) Start(f func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.closed {
		t.running.Go(f)
	}
}

func (t *Tasks) wait() {
	t.mu.Lock()
	t.closed = true
	t.mu.Unlock()
	t.running.Wait()
}

// A Lock is a mutex whose waiters can give up. With a capacity above one, it is a semaphore.
type Lock chan struct{}

// NewLock returns a Lock for one holder.
func NewLock() Lock { return make(Lock, 1) }

// Acquire takes the lock, unless ctx ends first.
func (l Lock) Acquire(ctx context.Context) (unlock func(), err error) {
	select {
	case l <- struct{}{}:
		return func() { <-l }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}
