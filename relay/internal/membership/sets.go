package membership

import (
	"context"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/inbox"
)

// Kinds of sets besides cluster.Sessions. The numbers are part of the protocol between nodes.
const (
	setLock    cluster.Kind = 1 // a row for the holder, followed by those that wait
	SetGroup   cluster.Kind = 2 // a row for each node with members
	SetVisible cluster.Kind = 3 // a row for each node on which the address is visible
	SetGame    cluster.Kind = 4 // a row for each waiting session
	setNodes   cluster.Kind = 5 // a row for each node
)

// maxRefreshers limits the goroutines of Sets.Later. The database answers their reads in batches.
const maxRefreshers = 256

// Sets reads and changes the cluster's sets. Events say only that a set has changed, and a node that
// cares reads it again. The same reading repairs everything after a node has gone. Sets is safe for
// concurrent use.
type Sets struct {
	membership *Membership
	onChange   map[cluster.Kind]func(inbox.Address)

	mu         sync.Mutex
	locks      map[cluster.Set]*localLock
	due        map[cluster.Set]func(inbox.Address) // see Later
	queue      []cluster.Set                       // the keys of due, oldest first
	refreshers int
}

type localLock struct {
	free  chan struct{} // holds a value while the lock is free
	users int           // the holder and those that wait
}

func newSets(m *Membership) *Sets {
	s := &Sets{
		membership: m, onChange: make(map[cluster.Kind]func(inbox.Address)),
		locks: make(map[cluster.Set]*localLock), due: make(map[cluster.Set]func(inbox.Address)),
	}
	m.Bus.Handle(kindChanged, func(in *Incoming) {
		kind, name := cluster.Kind(in.Uint()), in.Address()
		if handler := s.onChange[kind]; handler != nil && in.OK() && !in.Own {
			handler(name)
		}
	})
	return s
}

// OnChange sets the bus handler for the Changed events of other nodes.
func (s *Sets) OnChange(kind cluster.Kind, handler func(name inbox.Address)) {
	s.onChange[kind] = handler
}

// Changed returns the event that announces a change of a set.
func Changed(set cluster.Set) []byte {
	return Record{Kind: kindChanged, Body: Body{}.Uint(uint64(set.Kind)).Address(set.Name)}.Payload()
}

// Rows is cluster.Member.Rows.
func (s *Sets) Rows(set cluster.Set) ([]cluster.Row, error) {
	rows, err := s.membership.config.Member.Rows(set)
	return rows, s.membership.Check(err)
}

// Update is cluster.Member.Update.
func (s *Sets) Update(set cluster.Set, change func([]cluster.Row, time.Time) cluster.Change) error {
	return s.membership.Check(s.membership.config.Member.Update(set, change))
}

// Lock locks a set within this node, so that what is read from it can be applied before anything
// newer is. The set's name is retained until unlock is called.
func (s *Sets) Lock(ctx context.Context, set cluster.Set) (unlock func(), err error) {
	s.mu.Lock()
	l := s.locks[set]
	if l == nil {
		l = &localLock{free: make(chan struct{}, 1)}
		l.free <- struct{}{}
		s.locks[set] = l
	}
	l.users++
	s.mu.Unlock()

	leave := func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if l.users--; l.users == 0 {
			delete(s.locks, set)
		}
	}
	if err := s.membership.Within(ctx).Wait(l.free); err != nil {
		leave()
		return nil, err
	}
	return func() {
		l.free <- struct{}{}
		leave()
	}, nil
}

// Locked returns the names of the sets of a kind that are locked.
func (s *Sets) Locked(kind cluster.Kind) (names []inbox.Address) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for set := range s.locks {
		if set.Kind == kind {
			names = append(names, set.Name)
		}
	}
	return names
}

// IsLocked reports whether a set is locked. Its holder may have read rows that are outdated now.
func (s *Sets) IsLocked(set cluster.Set) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.locks[set] != nil
}

// Later calls refresh with the name of a set, on another goroutine. Calls for one set that have not
// begun yet are combined.
func (s *Sets) Later(set cluster.Set, refresh func(name inbox.Address)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.due[set] != nil {
		return
	}
	s.due[set], s.queue = refresh, append(s.queue, set)
	if s.refreshers < maxRefreshers {
		s.refreshers++
		s.membership.Go(func() {
			for set, refresh := s.nextDue(); refresh != nil; set, refresh = s.nextDue() {
				refresh(set.Name)
			}
		})
	}
}

func (s *Sets) nextDue() (set cluster.Set, refresh func(inbox.Address)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.queue) == 0 || s.membership.Err() != nil {
		s.refreshers--
		return set, nil
	}
	set, s.queue = s.queue[0], s.queue[1:]
	refresh = s.due[set]
	delete(s.due, set)
	return set, refresh
}
