// Package membership builds the relay's tools for coordination on one cluster.Member: a batching
// [Bus], [Sets] that are refreshed when they change, [Locks], [Watches] of State buckets, and [Surveys].
// It knows nothing about sessions. All of it lasts for one membership, so a node that joins again has
// nothing to forget.
package membership

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay/internal/tasks"
)

// Config holds what a Membership depends on.
type Config struct {
	Member  cluster.Member
	State   inbox.State
	Traffic *Traffic
	Log     *slog.Logger

	// Ended is called once when the membership ends, before any caller is given an error that
	// results from that. It must not block or call Err.
	Ended func(cause error)

	// Answer, if not nil, answers the questions of Surveys.
	Answer func(question []byte) []byte
}

// A Membership is safe for concurrent use.
type Membership struct {
	Bus     *Bus
	Sets    *Sets
	Locks   *Locks
	Watches *Watches
	Surveys *Surveys

	config  Config
	tasks   *tasks.Group // closed when the membership has ended
	endOnce sync.Once
	cause   atomic.Pointer[error]
}

// New returns a membership that receives nothing until Run is called.
func New(config Config) *Membership {
	m := &Membership{config: config, tasks: tasks.NewGroup()}
	m.Bus = newBus(m)
	m.Sets = newSets(m)
	m.Locks = newLocks(m)
	m.Watches = newWatches(m)
	m.Surveys = newSurveys(m)
	return m
}

// ID returns the number of this node.
func (m *Membership) ID() cluster.NodeID { return m.config.Member.ID() }

// Run passes events to their handlers until the membership ends. It then waits for the background
// work and the holders of locks, so that none of them can act in the next membership.
func (m *Membership) Run() {
	var leaving sync.WaitGroup
	leaving.Go(func() {
		<-m.tasks.Closed()
		m.config.Member.Leave() // Leaving also interrupts Receive.
	})
	for m.Err() == nil {
		if event, err := m.config.Member.Receive(); err != nil {
			m.end(err)
		} else {
			m.Bus.dispatch(event)
		}
	}
	leaving.Wait()
	m.tasks.Wait()
}

// Leave ends the membership. Run then removes the node from the cluster.
func (m *Membership) Leave() { m.end(fmt.Errorf("%w: it has left", cluster.ErrUnavailable)) }

// Check ends the membership if err says that the cluster is unavailable, and returns err.
func (m *Membership) Check(err error) error {
	if errors.Is(err, cluster.ErrUnavailable) {
		m.end(err)
	}
	return err
}

func (m *Membership) end(cause error) {
	m.endOnce.Do(func() {
		m.cause.Store(&cause)
		m.config.Ended(cause)
		m.tasks.Close()
	})
}

// Err returns nil until the membership has ended, and then the reason.
func (m *Membership) Err() error {
	if cause := m.cause.Load(); cause != nil {
		<-m.tasks.Closed() // until Ended has returned
		return *cause
	}
	return nil
}

// Go calls f on a new goroutine that Run waits for, unless the membership has ended.
func (m *Membership) Go(f func()) {
	if m.tasks.Begin() {
		go func() {
			defer m.tasks.End()
			f()
		}()
	}
}

// Post is cluster.Member.Post.
func (m *Membership) Post(e *inbox.Entry, absent, connected inbox.Quota, done func(inbox.Result, []cluster.Row)) {
	m.config.Member.Post(e, absent, connected, func(result inbox.Result, rows []cluster.Row) {
		_ = m.Check(result.Err)
		done(result, rows)
	})
}

// A Waiter is a caller that can be made to wait, such as the read loop of a connection.
type Waiter interface {
	// Wait returns nil when ready can be received from. It returns an error if the caller has
	// given up, or the membership has ended.
	Wait(ready <-chan struct{}) error
}

// Within returns a Waiter that gives up when ctx is done.
func (m *Membership) Within(ctx context.Context) Waiter { return contextWaiter{ctx, m} }

type contextWaiter struct {
	ctx        context.Context
	membership *Membership
}

func (w contextWaiter) Wait(ready <-chan struct{}) error {
	select {
	case <-ready:
		return nil
	case <-w.ctx.Done():
		return w.ctx.Err()
	case <-w.membership.tasks.Closed():
		return w.membership.Err()
	}
}
