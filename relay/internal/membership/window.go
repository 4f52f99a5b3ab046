package membership

import (
	"sync"

	"github.com/sotto-relay/sotto/internal/chans"
)

// A Window counts work in progress, so that its producers can wait while there is too much. It is
// safe for concurrent use. The zero value is empty.
type Window struct {
	mu       sync.Mutex
	used     int
	released chans.Event // released fires at each Release.
}

// Acquire adds n, regardless of any limit.
func (w *Window) Acquire(n int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.used += n
}

// Release subtracts n.
func (w *Window) Release(n int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.used -= n
	w.released.Fire()
}

// Used returns the current amount.
func (w *Window) Used() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.used
}

// WaitBelow waits until the amount is less than limit.
func (w *Window) WaitBelow(waiter Waiter, limit int) error { return w.AcquireBelow(waiter, limit, 0) }

// AcquireBelow is WaitBelow and Acquire in one step, for a window with several producers.
func (w *Window) AcquireBelow(waiter Waiter, limit, n int) error {
	for {
		released := w.tryAcquire(limit, n)
		if released == nil {
			return nil
		}
		if err := waiter.Wait(released); err != nil {
			return err
		}
	}
}

// tryAcquire returns nil if it has added n, and otherwise what to wait for.
func (w *Window) tryAcquire(limit, n int) <-chan struct{} {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.used < limit {
		w.used += n
		return nil
	}
	return w.released.Next()
}
