// Package drain keeps track of a client's unfinished work, so that Flush and Shutdown can wait for it. The zero
// values of its types are ready, and safe for concurrent use. Their locks are leaves.
//
// A new kind of handler or sending call must enter one of the gates, and a new queue must add its items here.
package drain

import (
	"context"
	"sync"
)

// Work is what a client waits for when it shuts down, in that order.
type Work struct {
	Handlers Gate // of letters and calls
	Sends    Gate // the application's calls that send something
	Callers  Gate // channels whose callers may still be waiting for an answer; it is never closed
	Queue    Queue
}

// A Gate counts running operations, and admits no more once it is closed.
type Gate struct {
	mu      sync.Mutex
	running int
	closed  bool
	closing event
	idle    event
}

// Enter reports whether an operation may begin. If so, the caller calls Leave when it has ended.
func (g *Gate) Enter() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closed {
		return false
	}
	g.running++
	return true
}

// Leave ends an operation.
func (g *Gate) Leave() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.running--
	if g.running == 0 {
		g.idle.fire()
	}
}

// Running returns the number of operations that have not ended.
func (g *Gate) Running() int {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.running
}

// Close makes Enter return false from now on.
func (g *Gate) Close() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.closed = true
	g.closing.fire()
}

// Closed returns a channel that is closed when the Gate is.
func (g *Gate) Closed() <-chan struct{} {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.closing.await(g.closed)
}

// Wait returns nil when no operation is running, or else ctx.Err().
func (g *Gate) Wait(ctx context.Context) error {
	g.mu.Lock()
	idle := g.idle.await(g.running == 0)
	g.mu.Unlock()
	return wait(ctx, idle)
}

// An event wakes those who wait for a condition. It is guarded by the lock of that condition.
type event struct{ waiting chan struct{} }

// await returns a channel that the next call of fire closes, or a closed one if the condition already holds.
func (e *event) await(holds bool) <-chan struct{} {
	if e.waiting == nil {
		e.waiting = make(chan struct{})
	}
	c := e.waiting
	if holds {
		e.fire()
	}
	return c
}

func (e *event) fire() {
	if e.waiting != nil {
		close(e.waiting)
		e.waiting = nil
	}
}

// wait returns nil if c is closed, even if ctx is done too.
func wait(ctx context.Context, c <-chan struct{}) error {
	select {
	case <-c:
	case <-ctx.Done():
	}
	select {
	case <-c:
		return nil
	default:
		return ctx.Err()
	}
}
