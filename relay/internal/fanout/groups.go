package fanout

import (
	"errors"
	"strings"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/internal/ratelimit/fairshare"
	"github.com/sotto-relay/sotto/relay/internal/tasks"
	"github.com/sotto-relay/sotto/relay/msg"
)

// Errors that are wrapped in the refusals of [Groups].
var (
	ErrTooManyGroups  = errors.New("relay: too many groups")
	ErrGroupFull      = errors.New("relay: group is full")
	ErrMoveConflict   = errors.New("relay: the name is already an alias of another group")
	ErrTooManyAliases = errors.New("relay: too many aliases")
)

// GroupsConfig holds what Groups depends on.
type GroupsConfig struct {
	Tasks   *tasks.Group
	Aliases int                // see relay.Limits
	Limited func(limit string) // reports a server-wide limit
}

// Groups holds the groups of a server. It is safe for concurrent use.
//
// The locks are taken in this order: moving, a shard of the directory, a group.
type Groups struct {
	config GroupsConfig
	names  directory

	// moving is held for reading while a member joins or leaves, and for writing while names
	// change. Publications do not take it.
	moving     sync.RWMutex
	aliases    aliasSet
	aliasShare fairshare.Guard
	expiry     *time.Timer // expiry fires when the next alias expires.
	stopped    bool
}

// NewGroups returns an empty set of groups.
func NewGroups(config GroupsConfig) *Groups {
	gs := &Groups{config: config}
	gs.names.init()
	gs.aliases.names = &gs.names
	return gs
}

// Join adds m to a group, and with watch also to the watchers of its roster. confirm, if not nil, is
// called under the group's lock with the number of members.
func (gs *Groups) Join(m *Member, name msg.Address, watch bool, confirm func(members int)) error {
	return gs.JoinWith(m, name, Summary{}, watch, confirm)
}

// JoinWith is Join for a group that has members on other servers.
func (gs *Groups) JoinWith(m *Member, name msg.Address, elsewhere Summary, watch bool, confirm func(members int)) error {
	if m.Flusher.Hold() {
		defer m.Flusher.Release()
	}
	gs.moving.RLock()
	defer gs.moving.RUnlock()
	name, _ = gs.names.find(name)
	sh := gs.names.shard(name)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	g := sh.groups[name]
	if err := m.checkJoin(g, elsewhere.Members); err != nil {
		return err
	}
	if g == nil {
		name.Name = strings.Clone(name.Name) // it may point into a read buffer
		g = &group{name: name, index: make(map[*Member]int)}
		sh.groups[name] = g
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if _, in := m.groups[g]; !in {
		g.add(m)
	}
	g.elsewhere = elsewhere
	if watch {
		g.watch(m)
	}
	g.changed(m.Flusher)
	if confirm != nil {
		confirm(g.size())
	}
	m.Queue.RenewGaps()
	return nil
}

// checkJoin returns the refusal if m cannot join g, which may be nil and has a number of members on
// other servers. The caller holds Groups.moving and the group's shard.
func (m *Member) checkJoin(g *group, members int) error {
	if g != nil {
		members += len(g.members)
	}
	switch _, in := m.groups[g]; {
	case in:
	case reached(len(m.groups), m.Limits.Groups):
		return m.exceeded("Groups", ErrTooManyGroups)
	case reached(members, m.Limits.GroupMembers):
		return m.exceeded("GroupMembers", ErrGroupFull)
	}
	return nil
}

// Has reports whether m is in a group.
func (gs *Groups) Has(m *Member, name msg.Address) bool {
	gs.moving.RLock()
	defer gs.moving.RUnlock()
	_, g := gs.names.find(name)
	_, in := m.groups[g]
	return in
}

// Leave removes m from a group, if it is a member.
func (gs *Groups) Leave(m *Member, name msg.Address) {
	if m.Flusher.Hold() {
		defer m.Flusher.Release()
	}
	gs.moving.RLock()
	defer gs.moving.RUnlock()
	_, g := gs.names.find(name)
	if _, in := m.groups[g]; in {
		gs.leave(m, g)
	}
}

// LeaveAll removes m from all its groups.
func (gs *Groups) LeaveAll(m *Member) {
	if m.Flusher.Hold() {
		defer m.Flusher.Release()
	}
	gs.moving.RLock()
	defer gs.moving.RUnlock()
	for g := range m.groups {
		gs.leave(m, g)
	}
}

// VisibilityChanged updates the rosters of the groups of m.
func (gs *Groups) VisibilityChanged(m *Member) {
	if m.Flusher.Hold() {
		defer m.Flusher.Release()
	}
	gs.moving.RLock()
	defer gs.moving.RUnlock()
	for g := range m.groups {
		g.mu.Lock()
		g.changed(m.Flusher)
		g.mu.Unlock()
	}
}

func (gs *Groups) leave(m *Member, g *group) {
	sh := gs.names.shard(g.name)
	sh.mu.Lock()
	defer sh.mu.Unlock()
	if g.remove(m) {
		delete(sh.groups, g.name)
	}
}

// Publish sends m to the members of the group m.To, and returns their number. If the group exists,
// m.To is set to its current name.
func (gs *Groups) Publish(p *Publisher, m *msg.Message, o Options) int {
	_, g := gs.names.find(m.To)
	if g == nil {
		return 0
	}
	if p.Flusher.Hold() {
		defer p.Flusher.Release()
	}
	g = g.rlockCurrent()
	m.To = g.name
	p.begin(m)
	for _, member := range g.members {
		if member != o.Except {
			p.push(member, msg.Address{}, &o)
		}
	}
	g.mu.RUnlock()
	return p.end()
}

// Resolve follows the aliases that begin at name.
func (gs *Groups) Resolve(name msg.Address) msg.Address {
	name, _ = gs.names.find(name)
	return name
}

// Len returns the number of groups.
func (gs *Groups) Len() (n int) {
	for i := range gs.names.shards {
		sh := &gs.names.shards[i]
		sh.mu.RLock()
		n += len(sh.groups)
		sh.mu.RUnlock()
	}
	return n
}
