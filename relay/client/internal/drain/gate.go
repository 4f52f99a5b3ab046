// Package drain keeps track of a client's unfinished work, so that Flush and Shutdown can wait for it. The zero
// values of its types are ready, and safe for concurrent use. Their locks are leaves.
//
// A new kind of handler or sending call must enter one of the gates, and a new queue must add its items here.
package drain

import (
	"context"
	"sync"

	"github.com/sotto-relay/sotto/internal/chans"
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
	closing chans.Event
	idle    chans.Event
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
		g.idle.Fire()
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
	g.closing.Fire()
}

// Closed returns a channel that is closed when the Gate is.
func (g *Gate) Closed() <-chan struct{} {
	g.mu.Lock()
	defer g.mu.Unlock()
	return when(&g.closing, g.closed)
}

// Wait returns nil when no operation is running, or else ctx.Err().
func (g *Gate) Wait(ctx context.Context) error {
	g.mu.Lock()
	idle := when(&g.idle, g.running == 0)
	g.mu.Unlock()
	return chans.Await(ctx, idle)
}

// when returns a channel that the event closes, or a closed one if the condition already holds.
func when(e *chans.Event, holds bool) <-chan struct{} {
	c := e.Next()
	if holds {
		e.Fire()
	}
	return c
}
