package groupdriver

import (
	"cmp"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/chans"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay/client/internal/exchange"
	"github.com/sotto-relay/sotto/relay/client/internal/groups"
	"github.com/sotto-relay/sotto/relay/client/internal/subscription"
)

// A Name identifies a group. IDs are unique only per owner.
type Name struct {
	Owner crypto.PublicKey
	ID    crypto.GroupID
}

// Address returns the name under which a relay knows the group.
func (n Name) Address() logs.Group { return roster.Address(n.Owner, n.ID) }

// A View is a group as its machine's latest step has left it. It is not modified, except for prompted.
type View struct {
	*groups.State // nil if the group is unknown

	Err        error           // see groups.Machine.Err
	Moved      error           // see groups.Machine.Moved
	released   chan struct{}   // closed when Holding ends
	logKey     roster.EpochKey // logKey is the log key that belongs to the group's latest key.
	Holding    bool            // publications must wait
	synced     *exchange.Conn  // synced is a connection on which the relay is known to have the same roster. It may be nil.
	ListedIn   uint32          // the last epoch in which the relay has listed the client, or zero
	Membership int             // counts the times that the client has joined or returned
	absence    absence         // a time in which the relay's roster lacked the client, but the client kept its keys
	ended      chan struct{}   // closed when the latest membership ends; may be nil
	prompted   *sync.Map       // the keys of Driver.Prompt, in this epoch and pause
}

// An absence begins when a comparison of rosters shows that the relay does not list the client, and ends when a comparison
// shows that it does. For a device that gets no letters, this is the only way to learn that it was removed and added again.
type absence struct {
	isRemoval bool   // the application may have seen ErrRemoved
	since     uint32 // the epoch in which the client had joined before the absence; zero if there is no absence
}

// followAbsence tracks the client's absence from the relay's roster, and counts a return as a new membership. If the
// relay had only lost the roster, it lists the client with the same epoch as before, and the membership continues.
func (v *View) followAbsence(self crypto.PublicKey, why error) {
	since := max(1, v.State.Membership(self).Since)
	switch {
	case !v.IsJoined():
		v.absence = absence{}
	case why != nil:
		v.absence = absence{isRemoval: v.absence.isRemoval || why == groups.ErrRemoved, since: since}
	case v.absence.since != 0 && v.InSync():
		if v.absence.isRemoval || since > v.absence.since {
			v.Membership++
		}
		v.absence = absence{}
	}
}

var unknownGroup = &View{Err: groups.ErrNoKey}

// Released returns a channel that is closed when publications need not wait any more. It is valid only while Holding is set.
func (v *View) Released() <-chan struct{} { return v.released }

// InSync reports whether the relay had the same roster when they were last compared on this connection.
func (v *View) InSync() bool { return v.synced != nil }

// A Table shows the groups of which the client is or was a member. It is safe for concurrent use.
type Table struct {
	Self   crypto.PublicKey
	Now    func() time.Time
	subs   *subscription.Set
	barred func(Name) // see Config

	mu      sync.Mutex
	all     map[Name]*View
	current map[Name]bool // see Names
	changed chans.Event   // changed fires when a State changes, or the relay reports a removal, a return or a move.
}

func newTable(cfg *Config) *Table {
	return &Table{
		Self: cfg.Identity.Public(), Now: cfg.Now, subs: cfg.Subscriptions, barred: cfg.Barred,
		all: make(map[Name]*View), current: make(map[Name]bool),
	}
}

// Watch returns a group, and a channel that is closed when any group changes.
func (t *Table) Watch(n Name) (*View, <-chan struct{}) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return cmp.Or(t.all[n], unknownGroup), t.changed.Next()
}

// Get returns a group, whose State is nil if it is unknown.
func (t *Table) Get(n Name) *View {
	v, _ := t.Watch(n)
	return v
}

// CanWrite reports whether the client has the right to write to a group's logs.
func (t *Table) CanWrite(n Name) bool { return t.canWrite(n, t.Get(n)) }

func (t *Table) canWrite(n Name, v *View) bool {
	return v.IsJoined() && v.Err != groups.ErrRemoved && (!roster.HasReaders(n.ID) || v.IsAdmin(t.Self))
}

// A status is what a machine knows of a group beyond its State. See View.
type status struct {
	err      error
	moved    error
	absence  error
	holding  bool
	listedIn uint32
	synced   *exchange.Conn
}

// show replaces a group's view, and has the subscriptions follow. Its calls must not overlap.
func (t *Table) show(n Name, s *groups.State, now status) {
	old := t.Get(n)
	v := new(*old)
	v.State, v.Err, v.Holding, v.synced = s, now.err, now.holding, now.synced
	v.Moved = now.moved
	v.ListedIn = now.listedIn
	removalChanged := (v.Err == groups.ErrRemoved) != (old.Err == groups.ErrRemoved)
	if v.Holding && !old.Holding {
		v.released = make(chan struct{})
	} else if old.Holding && !v.Holding {
		defer close(v.released)
	}
	if key := s.Latest(); key != nil && key != old.Latest() {
		v.logKey = logKeyOf(key)[0]
	}
	if s.IsJoined() && !old.IsJoined() {
		v.Membership, v.ended = v.Membership+1, make(chan struct{})
	} else if old.IsJoined() && !s.IsJoined() {
		defer close(v.ended)
	}
	v.followAbsence(t.Self, now.absence)
	if v.prompted == nil || s.Epoch() != old.Epoch() || v.Holding != old.Holding {
		v.prompted = new(sync.Map)
	}
	// A group that has just been loaded counts too, since the previous client may have stopped before it called barred.
	isLoaded := old.State == nil && s != nil && (s.HasEnded() || s.Roster != nil)
	if (isLoaded || t.canWrite(n, old)) && !t.canWrite(n, v) {
		t.barred(n)
	}
	t.mu.Lock()
	t.all[n] = v
	if s.HasEnded() && len(s.Retained) == 0 {
		delete(t.current, n)
	} else {
		t.current[n] = true
	}
	if s != old.State || removalChanged || v.Membership != old.Membership || (v.Moved == nil) != (old.Moved == nil) {
		t.changed.Fire()
	}
	t.mu.Unlock()
	if old.State == nil || s.Latest() != old.Latest() || s.Roster != old.Roster || s.HasKey() != old.HasKey() || removalChanged {
		t.subs.Rename()
	} else if old.Holding && !v.Holding {
		t.subs.Wake()
	}
}

// Names returns the names of the groups in order, and a channel that is closed when any group changes. It leaves out those
// that have ended, unless they have retained values to clear.
func (t *Table) Names() ([]Name, <-chan struct{}) {
	t.mu.Lock()
	all, changed := slices.Collect(maps.Keys(t.current)), t.changed.Next()
	t.mu.Unlock()
	slices.SortFunc(all, compareNames)
	return all, changed
}

func (t *Table) isEmpty() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return len(t.all) == 0
}
