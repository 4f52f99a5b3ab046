// Package tasks tracks the work that a server waits for when it shuts down.
package tasks

import (
	"context"
	"sync"
	"time"
)

// A Group is a set of running tasks. It is safe for concurrent use.
type Group struct {
	mu        sync.Mutex // orders Begin and Close
	ctx       context.Context
	cancel    context.CancelFunc // closes the group
	timers    []*time.Timer
	tasks     sync.WaitGroup
	followUps sync.WaitGroup
}

// NewGroup returns an empty, open group.
func NewGroup() *Group {
	ctx, cancel := context.WithCancel(context.Background())
	return &Group{ctx: ctx, cancel: cancel}
}

// Begin registers a task, which must call End. It returns false if the group is closed.
func (g *Group) Begin() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.IsClosed() {
		return false
	}
	g.tasks.Add(1)
	return true
}

// End ends a task that Begin has registered.
func (g *Group) End() { g.tasks.Done() }

// Start runs f as a task on a new goroutine, unless the group is closed.
func (g *Group) Start(f func()) {
	if g.Begin() {
		go func() {
			defer g.End()
			f()
		}()
	}
}

// Go runs follow-up work of a task on a new goroutine, even if the group is closed.
func (g *Group) Go(f func()) { g.followUps.Go(f) }

// Repeat calls f on a new goroutine, with the given pause before each call, until the group is
// closed. f is told by how much the pause was exceeded.
func (g *Group) Repeat(pause time.Duration, f func(late time.Duration)) {
	var timer *time.Timer
	g.mu.Lock() // the timer's function waits for it in Begin
	defer g.mu.Unlock()
	if g.IsClosed() {
		return
	}
	due := time.Now().Add(pause)
	timer = time.AfterFunc(pause, func() {
		if !g.Begin() {
			return
		}
		defer g.End()
		f(time.Since(due))
		g.mu.Lock()
		defer g.mu.Unlock()
		if !g.IsClosed() {
			due = time.Now().Add(pause)
			timer.Reset(pause)
		}
	})
	g.timers = append(g.timers, timer)
}

// Close makes Begin fail and stops the repeated tasks. It may be called more than once.
func (g *Group) Close() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.cancel()
	for _, timer := range g.timers {
		timer.Stop()
	}
}

// Closed returns a channel that Close closes.
func (g *Group) Closed() <-chan struct{} { return g.ctx.Done() }

// Context returns a context that Close cancels.
func (g *Group) Context() context.Context { return g.ctx }

// IsClosed reports whether Close has been called.
func (g *Group) IsClosed() bool { return g.ctx.Err() != nil }

// Wait waits for all tasks and their follow-up work. The group must be closed.
func (g *Group) Wait() {
	g.tasks.Wait()
	g.followUps.Wait()
}
