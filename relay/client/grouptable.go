package client

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client/internal/e2ee"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
)

// A group's old keys open publications that were made, and possibly retained, before its latest key.
const (
	groupKeys    = 8                 // per group, including the latest
	groupKeyTime = e2ee.KeyRetention // after a key was replaced
)

// maxRetainedNames is how many of its latest retained names a group remembers.
const maxRetainedNames = 1024

// A retainedName is a blinded name under which this Client has retained a value. It is cleared when
// the epoch ends (spec native.md, "Blinded topics"), even if the value has been replaced since.
type retainedName = store.RetainedName

// A groupName identifies a group. IDs are unique only per owner.
type groupName struct {
	owner crypto.PublicKey
	id    crypto.GroupID
}

// A groupState is what is known of a group. It is never modified once it is in a groupTable.
type groupState store.Group

func (s *groupState) latest() *crypto.GroupKey { return s.Keys[len(s.Keys)-1].GroupKey }

// with returns a state with a newer key, and without those that are too old or exceed groupKeys.
func (s *groupState) with(k *crypto.GroupKey, now time.Time) *groupState {
	next := &groupState{Members: s.Members, Retained: s.Retained}
	for _, old := range append(slices.Clone(s.Keys), store.GroupKey{GroupKey: k}) {
		if old.Replaced.IsZero() {
			old.Replaced = now
		}
		if now.Sub(old.Replaced) < groupKeyTime {
			next.Keys = append(next.Keys, old)
		}
	}
	next.Keys = next.Keys[max(0, len(next.Keys)-groupKeys):]
	next.Keys[len(next.Keys)-1].Replaced = time.Time{}
	return next
}

// forget returns a state without some names.
func (s *groupState) forget(cleared []retainedName) *groupState {
	next := *s
	next.Retained = slices.DeleteFunc(slices.Clone(s.Retained), func(r retainedName) bool {
		return slices.Contains(cleared, r)
	})
	return &next
}

// A groupTable holds the groups for which the Client has keys. It is safe for concurrent use.
type groupTable struct {
	stored   *store.Groups
	updating chan struct{} // the lock of update; never held while waiting for the relay
	naming   chan struct{} // see lockNames
	rekeyed  func()        // called when a group has a new key, which changes its blinded names

	mu      sync.Mutex
	all     map[groupName]*groupState
	changed chan struct{} // closed and replaced at each change
}

func openGroups(ctx context.Context, stored *store.Groups, rekeyed func()) (*groupTable, error) {
	g := &groupTable{
		stored: stored, updating: make(chan struct{}, 1), naming: make(chan struct{}, 1), rekeyed: rekeyed,
		all: make(map[groupName]*groupState), changed: make(chan struct{}),
	}
	err := stored.Load(ctx, func(owner crypto.PublicKey, id crypto.GroupID, s *store.Group) {
		g.all[groupName{owner, id}] = (*groupState)(s)
	})
	return g, err
}

// get returns a group, or nil, and a channel that is closed when any group changes.
func (g *groupTable) get(n groupName) (*groupState, <-chan struct{}) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.all[n], g.changed
}

// update calls f with a group's state, or nil if there is none. Unless f returns nil or an error,
// its result is stored and then becomes the state.
func (g *groupTable) update(ctx context.Context, n groupName, f func(*groupState) (*groupState, error)) error {
	select {
	case g.updating <- struct{}{}:
		defer func() { <-g.updating }()
	case <-ctx.Done():
		return ctx.Err()
	}
	before, _ := g.get(n)
	after, err := f(before)
	if err != nil || after == nil {
		return err
	}
	if err := g.stored.Put(ctx, n.owner, n.id, (*store.Group)(after)); err != nil {
		return err
	}
	g.set(n, after)
	if before == nil || before.latest() != after.latest() {
		g.rekeyed()
	}
	return nil
}

func (g *groupTable) set(n groupName, s *groupState) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.all[n] = s
	close(g.changed)
	g.changed = make(chan struct{})
}

// lockNames takes the lock that serializes retained publications with changes of epoch. rekey
// holds it from clearing the old names until the new key is in place, so that nothing is retained
// under an old name afterwards.
func (g *groupTable) lockNames(ctx context.Context) (unlock func(), err error) {
	select {
	case g.naming <- struct{}{}:
		return func() { <-g.naming }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// retained returns a group's retained names.
func (g *groupTable) retained(n groupName) []retainedName {
	s, _ := g.get(n)
	if s == nil {
		return nil
	}
	return s.Retained
}

// old returns a group's retained names from earlier epochs.
func (g *groupTable) old(n groupName) []retainedName {
	s, _ := g.get(n)
	return slices.DeleteFunc(slices.Clone(s.Retained), func(r retainedName) bool {
		return r.Epoch == s.latest().Epoch()
	})
}

// names returns the names of all groups, and a channel that is closed when any group changes.
func (g *groupTable) names() (all []groupName, changed <-chan struct{}) {
	g.mu.Lock()
	defer g.mu.Unlock()
	for n := range g.all {
		all = append(all, n)
	}
	return all, g.changed
}
