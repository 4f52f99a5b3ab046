package client

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay/client/internal/exchange"
	"github.com/sotto-relay/sotto/relay/client/internal/groups"
	"github.com/sotto-relay/sotto/relay/client/internal/subscription"
)

// maxRetainedNames is how many of its latest retained names a group remembers.
const maxRetainedNames = 1024

// A retainedName is a blinded name under which this Client has retained a value. It is cleared when
// the epoch ends (spec native.md, "Blinded topics"), even if the value has been replaced since.
type retainedName = groups.RetainedName

// A groupName identifies a group. IDs are unique only per owner.
type groupName struct {
	owner crypto.PublicKey
	id    crypto.GroupID
}

func (n groupName) address() logs.Group { return roster.Address(n.owner, n.id) }

// A groupView is a group as its machine's latest step has left it. It is not modified, except for prompted.
type groupView struct {
	*groups.State // nil if the group is unknown

	err        error           // that of the State
	logKey     roster.EpochKey // that of its latest key
	holding    bool            // publications must wait
	synced     *exchange.Link  // on which the relay has the same roster; may be nil
	membership int             // counts the times that the Client has joined
	ended      chan struct{}   // closed when the latest membership ends; may be nil
	prompted   *sync.Map       // the keys of groupDriver.prompt, in this epoch and pause
}

var unknownGroup = &groupView{err: ErrNoGroupKey}

// A groupTable shows the groups of which the Client is or was a member. It is safe for concurrent use.
type groupTable struct {
	self   crypto.PublicKey
	now    func() time.Time
	subs   *subscription.Set
	naming chan struct{} // see lockNames

	mu      sync.Mutex
	all     map[groupName]*groupView
	changed chan struct{} // closed and replaced when a State changes
}

func newGroupTable(cfg *Config, subs *subscription.Set) *groupTable {
	return &groupTable{
		self: cfg.Identity.Public(), now: cfg.Now, subs: subs, naming: make(chan struct{}, 1),
		all: make(map[groupName]*groupView), changed: make(chan struct{}),
	}
}

// watch returns a group, and a channel that is closed when any group changes.
func (t *groupTable) watch(n groupName) (*groupView, <-chan struct{}) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return cmp.Or(t.all[n], unknownGroup), t.changed
}

func (t *groupTable) get(n groupName) *groupView {
	v, _ := t.watch(n)
	return v
}

// show replaces a group's view, and has the subscriptions follow. Its calls must not overlap.
func (t *groupTable) show(n groupName, s *groups.State, holding bool, synced *exchange.Link) {
	old := t.get(n)
	v := &groupView{s, old.err, old.logKey, holding, synced, old.membership, old.ended, old.prompted}
	if s != old.State {
		v.err = s.Err()
	}
	if key := s.Latest(); key != nil && key != old.Latest() {
		v.logKey = logKeyOf(key)[0]
	}
	if s.IsJoined() && !old.IsJoined() {
		v.membership, v.ended = v.membership+1, make(chan struct{})
	} else if old.IsJoined() && !s.IsJoined() {
		defer close(v.ended)
	}
	if v.prompted == nil || s.Epoch() != old.Epoch() || holding != old.holding {
		v.prompted = new(sync.Map)
	}
	t.mu.Lock()
	if t.all[n] = v; s != old.State {
		close(t.changed)
		t.changed = make(chan struct{})
	}
	t.mu.Unlock()
	if old.State == nil || s.Latest() != old.Latest() || s.Roster != old.Roster || s.HasKey() != old.HasKey() {
		t.subs.Rename()
	} else if old.holding && !holding {
		t.subs.Wake()
	}
}

// names returns the names of all groups in order, and a channel that is closed when any group changes.
func (t *groupTable) names() ([]groupName, <-chan struct{}) {
	t.mu.Lock()
	all, changed := slices.Collect(maps.Keys(t.all)), t.changed
	t.mu.Unlock()
	slices.SortFunc(all, func(a, b groupName) int {
		return cmp.Or(bytes.Compare(a.owner[:], b.owner[:]), bytes.Compare(a.id[:], b.id[:]))
	})
	return all, changed
}

func (t *groupTable) isEmpty() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.all) == 0
}

// lockNames takes the lock that serializes retained publications with changes of epoch. A removal
// holds it from clearing the old names until the new key is in place, so that nothing is retained
// under an old name afterwards.
func (t *groupTable) lockNames(ctx context.Context) (unlock func(), err error) {
	return acquire(ctx, t.naming)
}

// retained returns a group's retained names.
func (t *groupTable) retained(n groupName) []retainedName {
	if s := t.get(n).State; s != nil {
		return s.Retained
	}
	return nil
}

// old returns a group's retained names from earlier epochs.
func (t *groupTable) old(n groupName) []retainedName {
	v := t.get(n)
	return slices.DeleteFunc(slices.Clone(v.Retained), func(r retainedName) bool { return r.Epoch == v.KeyEpoch() })
}

// acquire takes a lock that is a channel with a capacity of one.
func acquire(ctx context.Context, lock chan struct{}) (unlock func(), err error) {
	select {
	case lock <- struct{}{}:
		return func() { <-lock }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}
