// Package latch provides a flag that can be waited for. It replaces a channel that is closed once,
// in objects that are numerous and rarely waited for: a channel takes about 100 bytes.
package latch

import (
	"sync"
	"sync/atomic"
)

// A Latch is a flag that stays set. The zero value is not set. All methods may be called concurrently.
type Latch struct {
	set  atomic.Bool
	mu   sync.Mutex
	done chan struct{} // made by the first call of Done
}

// Set sets the latch. Calls after the first have no effect.
func (l *Latch) Set() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.set.Swap(true) && l.done != nil {
		close(l.done)
	}
}

// IsSet reports whether Set has been called. It costs one atomic load.
func (l *Latch) IsSet() bool { return l.set.Load() }

// Done returns a channel that is closed when the latch is set.
func (l *Latch) Done() <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.done == nil {
		if l.done = make(chan struct{}); l.IsSet() {
			close(l.done)
		}
	}
	return l.done
}
