// Package serial provides the one lock and the one queue of effects that all parts of a mesh
// share. Together they give the mesh its ordering.
//
// A part changes its state under the lock and queues the side effects, such as sending a frame
// or returning a message to the server. Effects run in order and without the lock, so callers
// never wait for the network, and the messages for one recipient keep their order whether they
// go to a link or to the inbox.
package serial

import (
	"context"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/internal/chans"
)

// An Executor is a mutex, a queue of effects and a group of goroutines that end together.
// Except for Drain and Wait, its methods must be called with the mutex held.
type Executor struct {
	sync.Mutex

	ctx     context.Context // nil before Start
	cancel  context.CancelFunc
	stopped bool
	effects []func()

	wake     chan struct{} // has a value when there may be effects
	draining sync.Mutex    // held while effects run; taken before the main mutex
	group    sync.WaitGroup
}

// New returns an Executor that has not been started.
func New() *Executor { return &Executor{wake: make(chan struct{}, 1)} }

// Start begins to run effects in the background. It returns false if Start or Stop was called
// before.
func (e *Executor) Start(ctx context.Context) bool {
	if e.ctx != nil || e.stopped {
		return false
	}
	e.ctx, e.cancel = context.WithCancel(ctx)
	e.Go(func() {
		for {
			select {
			case <-e.wake:
				e.Drain()
			case <-e.ctx.Done():
				return
			}
		}
	})
	return true
}

// Stop cancels the context. From then on, only Drain is certain to run effects.
func (e *Executor) Stop() {
	e.stopped = true
	if e.cancel != nil {
		e.cancel()
	}
}

// Running reports whether Start has been called and Stop has not.
func (e *Executor) Running() bool { return e.ctx != nil && !e.stopped }

// Stopped reports whether Stop has been called.
func (e *Executor) Stopped() bool { return e.stopped }

// Context returns a context that ends with Stop or with the context given to Start. Once Start
// has returned, it may be called without the mutex.
func (e *Executor) Context() context.Context { return e.ctx }

// Later queues an effect.
func (e *Executor) Later(effect func()) {
	e.effects = append(e.effects, effect)
	chans.Signal(e.wake)
}

// Drain runs effects until there are none. The caller must not hold the mutex.
func (e *Executor) Drain() {
	e.draining.Lock()
	defer e.draining.Unlock()
	for {
		e.Lock()
		effects := e.effects
		e.effects = nil
		e.Unlock()
		if len(effects) == 0 {
			return
		}
		for _, effect := range effects {
			effect()
		}
	}
}

// Go runs f in a goroutine that Wait waits for. It does nothing after Stop.
func (e *Executor) Go(f func()) {
	if !e.stopped {
		e.group.Go(f)
	}
}

// After calls f with the mutex held once d has passed, unless cancel or Stop is called first.
// Wait waits for the timer, so its owner should cancel it when stopping. cancel must be called
// with the mutex held.
func (e *Executor) After(d time.Duration, f func()) (cancel func()) {
	if e.stopped {
		return func() {}
	}
	cancelled := false
	e.group.Add(1)
	fire := func() {
		defer e.group.Done()
		e.Lock()
		defer e.Unlock()
		if !cancelled && !e.stopped {
			f()
		}
	}
	if d <= 0 {
		go fire() // a timer that is already due can crash the race detector under synctest
		return func() { cancelled = true }
	}
	timer := time.AfterFunc(d, fire)
	return func() {
		cancelled = true
		if timer.Stop() {
			e.group.Done()
		}
	}
}

// Wait waits for all goroutines and timers, and then runs the remaining effects. It must be
// called after Stop, without the mutex.
func (e *Executor) Wait() {
	e.group.Wait()
	e.Drain()
}
