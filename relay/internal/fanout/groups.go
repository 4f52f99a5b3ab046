package fanout

import (
	"errors"
	"strings"
	"sync"
	"time"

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
	moving  sync.RWMutex
	aliases aliasSet
	expiry  *time.Timer // of the next alias
	stopped bool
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
	_, in := m.groups[g]
	if !in && reached(len(m.groups), m.Limits.Groups) {
		return m.exceeded("Groups", ErrTooManyGroups)
	}
	if g == nil {
		name.Name = strings.Clone(name.Name) // it may point into a read buffer
		g = &group{name: name, index: make(map[*Member]int)}
		sh.groups[name] = g
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if !in {
		if reached(len(g.members), m.Limits.GroupMembers) {
			return m.exceeded("GroupMembers", ErrGroupFull)
		}
		g.add(m)
	}
	if watch {
		g.watch(m)
	}
	g.changed(m.Flusher)
	if confirm != nil {
		confirm(len(g.members))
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

// Move merges one group into another, and makes its name an alias for the duration grace. See
// relay.Port.Move for the rules.
func (gs *Groups) Move(m *Member, from, to msg.Address, grace time.Duration) (resolved msg.Address, err error) {
	gs.moving.Lock()
	defer gs.moving.Unlock()
	now := time.Now()
	gs.aliases.expire(now)
	if resolved = gs.aliases.resolve(from); resolved == to {
		return to, nil
	}
	if resolved == from {
		resolved = gs.aliases.resolve(to)
	}
	if resolved != from && resolved != to {
		return resolved, &msg.Refusal{Code: msg.CodeDenied, Err: ErrMoveConflict}
	}
	back := gs.names.alias(to) // if there is one, it leads to from, and this move replaces it
	if back != nil {
		gs.aliases.remove(back)
	}
	if err := gs.checkAliasLimits(m, from); err != nil {
		if back != nil {
			gs.aliases.add(back)
		}
		return to, err
	}
	from.Name, to.Name = strings.Clone(from.Name), strings.Clone(to.Name)
	a := &alias{from: from, to: to, expires: now.Add(grace), ownerCount: m.aliases}
	gs.names.rename(a)
	gs.aliases.add(a)
	gs.scheduleExpiry()
	return to, nil
}

func (gs *Groups) checkAliasLimits(m *Member, from msg.Address) error {
	if m.aliases == nil {
		m.aliases = new(int)
	}
	switch {
	case gs.aliases.longestChain(from) >= m.Limits.AliasChain:
		m.Conn.Limited("AliasChain")
		return &msg.Refusal{Code: msg.CodeDenied, Err: ErrMoveConflict}
	case len(gs.aliases.byExpiry) >= gs.config.Aliases:
		gs.config.Limited("Aliases")
		return &msg.Refusal{Code: msg.CodeQuota, Err: ErrTooManyAliases}
	case reached(*m.aliases, m.Limits.Aliases):
		return m.exceeded("Aliases", ErrTooManyAliases)
	}
	return nil
}

// scheduleExpiry sets the timer for the next alias. The caller holds moving.
func (gs *Groups) scheduleExpiry() {
	if gs.stopped || len(gs.aliases.byExpiry) == 0 {
		return
	}
	d := time.Until(gs.aliases.byExpiry[0].expires)
	if gs.expiry != nil {
		gs.expiry.Reset(d)
		return
	}
	gs.expiry = time.AfterFunc(d, func() {
		if !gs.config.Tasks.Begin() {
			return
		}
		defer gs.config.Tasks.End()
		gs.moving.Lock()
		defer gs.moving.Unlock()
		gs.aliases.expire(time.Now())
		gs.scheduleExpiry()
	})
}

// Stop stops the timer that frees expired aliases.
func (gs *Groups) Stop() {
	gs.moving.Lock()
	defer gs.moving.Unlock()
	gs.stopped = true
	if gs.expiry != nil {
		gs.expiry.Stop()
	}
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
