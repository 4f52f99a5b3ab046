package membership

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/chans"
)

// Locks locks names across nodes. Callers queue within their node first, so a lock's set has at most
// one row per node, and the first row holds the lock. Locks is safe for concurrent use.
type Locks struct {
	membership *Membership

	mu      sync.Mutex
	waiting map[inbox.Address]chan struct{} // signaled when the set may have changed
}

func newLocks(m *Membership) *Locks {
	l := &Locks{membership: m, waiting: make(map[inbox.Address]chan struct{})}
	m.Sets.OnChange(setLock, l.wake)
	m.Bus.OnGone(func() {
		for _, name := range m.Sets.Locked(setLock) {
			l.wake(name)
		}
	})
	return l
}

// Lock implements inbox.SharedState.Lock.
func (l *Locks) Lock(ctx context.Context, name string) (unlock func(), err error) {
	m := l.membership
	if !m.tasks.Begin() {
		return nil, m.Err()
	}
	set := cluster.Set{Kind: setLock, Name: inbox.Address{Name: strings.Clone(name)}}
	unlockLocally, err := m.Sets.Lock(ctx, set)
	if err != nil {
		m.tasks.End()
		return nil, err
	}
	own := []cluster.Row{{Node: m.ID()}}
	unlock = func() {
		defer m.tasks.End()
		defer unlockLocally()
		// If this fails, the row goes with the membership.
		_ = m.Sets.Update(set, func(rows []cluster.Row, _ time.Time) cluster.Change {
			if len(rows) > 1 {
				return cluster.Change{Delete: own, Event: Changed(set)}
			}
			return cluster.Change{Delete: own}
		})
	}
	if err := l.queueAndWait(ctx, set, own); err != nil {
		unlock()
		return nil, err
	}
	return unlock, nil
}

// queueAndWait appends this node's row, and waits until it is the first.
func (l *Locks) queueAndWait(ctx context.Context, set cluster.Set, own []cluster.Row) error {
	changed := make(chan struct{}, 1)
	l.mu.Lock()
	l.waiting[set.Name] = changed
	l.mu.Unlock()
	defer func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.waiting, set.Name)
	}()

	m := l.membership
	var rows []cluster.Row
	err := m.Sets.Update(set, func(earlier []cluster.Row, _ time.Time) cluster.Change {
		rows = slices.Concat(earlier, own)
		return cluster.Change{Put: own}
	})
	for err == nil && (len(rows) == 0 || rows[0].Node != m.ID()) {
		if err = m.Within(ctx).Wait(changed); err == nil {
			rows, err = m.Sets.Rows(set)
		}
	}
	return err
}

func (l *Locks) wake(name inbox.Address) {
	l.mu.Lock()
	defer l.mu.Unlock()
	chans.Signal(l.waiting[name])
}
