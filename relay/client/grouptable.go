package client

import (
	"context"
	"slices"
	"sync"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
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

func (n groupName) address() logs.Group { return roster.Address(n.owner, n.id) }

// A groupTable holds the groups of which the Client is or was a member. It is safe for concurrent use.
type groupTable struct {
	self     crypto.PublicKey
	accepts  func(crypto.PublicKey, crypto.GroupID) bool // Config.Groups
	stored   *store.Groups
	updating chan struct{} // the lock of update; never held while waiting for the relay
	naming   chan struct{} // see lockNames
	rekeyed  func()        // called when a group's keys or roster have changed
	sessions sync.Map      // from a groupName to its *groupSession

	mu      sync.Mutex
	all     map[groupName]*groupState
	named   map[logs.Group]groupName // by address
	changed chan struct{}            // closed and replaced at each change
}

func openGroups(ctx context.Context, cfg *Config, stored *store.Groups, rekeyed func()) (*groupTable, error) {
	g := &groupTable{
		self: cfg.Identity.Public(), accepts: cfg.Groups, stored: stored, updating: make(chan struct{}, 1), naming: make(chan struct{}, 1), rekeyed: rekeyed,
		all: make(map[groupName]*groupState), named: make(map[logs.Group]groupName), changed: make(chan struct{}),
	}
	err := stored.Load(ctx, func(owner crypto.PublicKey, id crypto.GroupID, s *store.Group) {
		g.set(groupName{owner, id}, (*groupState)(s))
	})
	return g, err
}

// expectsKeys reports whether the Client has groups, or may be invited to one.
func (g *groupTable) expectsKeys() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.accepts != nil || len(g.all) > 0
}

// consents reports whether the application wants to join a group. It is called within update.
func (g *groupTable) consents(n groupName) bool {
	if s, ok := g.sessions.Load(n); ok && s.(*groupSession).opening.Load() > 0 {
		return true
	}
	return g.accepts != nil && g.accepts(n.owner, n.id)
}

// get returns a group, or nil, and a channel that is closed when any group changes.
func (g *groupTable) get(n groupName) (*groupState, <-chan struct{}) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.all[n], g.changed
}

// find returns the name of the group with an address.
func (g *groupTable) find(address logs.Group) (n groupName, ok bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	n, ok = g.named[address]
	return n, ok
}

func (g *groupTable) owns(n groupName) bool { return n.owner == g.self }

// excludes reports whether k is known not to belong to a group in state s.
func (g *groupTable) excludes(n groupName, s *groupState, k crypto.PublicKey) bool {
	return s.knowsMembers(g.owns(n)) && k != n.owner && !slices.Contains(s.Members, k)
}

// state returns a group, or nil.
func (g *groupTable) state(n groupName) *groupState {
	s, _ := g.get(n)
	return s
}

// update calls f with a group's state, or nil if there is none. Unless f returns nil or an error,
// its result is stored and then becomes the state.
func (g *groupTable) update(ctx context.Context, n groupName, f func(*groupState) (*groupState, error)) error {
	unlock, err := acquire(ctx, g.updating)
	if err != nil {
		return err
	}
	defer unlock()
	before, _ := g.get(n)
	after, err := f(before)
	if err != nil || after == nil {
		return err
	}
	after = after.withRemovals(before)
	if err := g.stored.Put(ctx, n.owner, n.id, (*store.Group)(after)); err != nil {
		return err
	}
	g.set(n, after)
	if before == nil || before.latest() != after.latest() || before.Roster != after.Roster {
		g.rekeyed()
	}
	return nil
}

// keep stores a change. r is its signed roster, or nil if the group is too large for one.
func (g *groupTable) keep(ctx context.Context, n groupName, d *groupDraft, r *roster.Roster) error {
	return g.update(ctx, n, func(s *groupState) (*groupState, error) {
		if s.hasEnded() {
			return nil, ErrRemoved
		}
		if s.isHosted() && r != nil && !s.accepts(r) { // a letter has brought a later change
			return nil, nil
		}
		return s.withMembers(d.members).withRoster(r).with(d.key).withUntold(true), nil
	})
}

func (g *groupTable) set(n groupName, s *groupState) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.all[n], g.named[n.address()] = s, n
	close(g.changed)
	g.changed = make(chan struct{})
}

// lockNames takes the lock that serializes retained publications with changes of epoch. A removal
// holds it from clearing the old names until the new key is in place, so that nothing is retained
// under an old name afterwards.
func (g *groupTable) lockNames(ctx context.Context) (unlock func(), err error) {
	return acquire(ctx, g.naming)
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
		return r.Epoch == s.keyEpoch()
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
