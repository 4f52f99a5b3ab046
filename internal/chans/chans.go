// Package chans has the operations on channels that only wake goroutines, and carry no values.
package chans

import "context"

// Signal wakes the receiver of a channel with a capacity of one. It does not block.
func Signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Poll reports whether c is closed or has a signal, which it then takes. It does not block.
func Poll(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// Await waits until c is closed or has a signal. It returns ctx.Err() if ctx is done and c is not ready.
func Await(ctx context.Context, c <-chan struct{}) error {
	select {
	case <-c:
		return nil
	case <-ctx.Done():
		if Poll(c) {
			return nil
		}
		return ctx.Err()
	}
}

// An Event wakes all goroutines that wait for some state to change. The lock of that state must guard it too. The zero value
// is ready for use.
type Event struct{ next chan struct{} }

// Next returns a channel that the next call of Fire closes.
func (e *Event) Next() <-chan struct{} {
	if e.next == nil {
		e.next = make(chan struct{})
	}
	return e.next
}

// Fire wakes the goroutines that are waiting.
func (e *Event) Fire() {
	if e.next != nil {
		close(e.next)
		e.next = nil
	}
}
