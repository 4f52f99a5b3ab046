package fanout

import (
	"github.com/sotto-relay/sotto/relay/internal/sendq"
	"github.com/sotto-relay/sotto/relay/msg"
)

// This file lets several servers tell each other about the members of their groups.

// A Summary describes members of a group.
type Summary struct {
	Members int
	Visible []msg.Address // at most maxListed from each server
}

func (s *Summary) add(m *Member) {
	s.Members++
	if a := m.visibleAs.Load(); a != nil && len(s.Visible) < maxListed {
		s.Visible = append(s.Visible, *a)
	}
}

func (g *group) summary() (s Summary) {
	if g != nil {
		for _, m := range g.members {
			s.add(m)
		}
	}
	return s
}

// withGroup calls f with the group that has exactly this name, or nil. Its members do not change
// meanwhile.
func (gs *Groups) withGroup(name msg.Address, f func(*group)) {
	gs.moving.RLock()
	defer gs.moving.RUnlock()
	sh := gs.names.shard(name)
	sh.mu.RLock()
	defer sh.mu.RUnlock()
	f(sh.groups[name])
}

// Summary describes the members of a group on this server, and reports whether any of them watches
// the roster.
func (gs *Groups) Summary(name msg.Address) (s Summary, watched bool) {
	gs.withGroup(name, func(g *group) {
		if s = g.summary(); g != nil {
			g.mu.RLock()
			defer g.mu.RUnlock()
			watched = g.roster != nil
		}
	})
	return s, watched
}

// SummaryAfterJoin returns what Summary would return after JoinWith, or the error of that.
func (gs *Groups) SummaryAfterJoin(m *Member, name msg.Address, elsewhere Summary) (s Summary, err error) {
	gs.withGroup(name, func(g *group) {
		s, err = g.summary(), m.checkJoin(g, elsewhere.Members)
		if _, in := m.groups[g]; !in {
			s.add(m)
		}
	})
	return s, err
}

// SetElsewhere records the members that a group has on other servers, if it exists on this one.
func (gs *Groups) SetElsewhere(name msg.Address, elsewhere Summary) {
	var f sendq.Flusher
	f.Hold()
	defer f.Release()
	gs.withGroup(name, func(g *group) {
		if g != nil {
			g.mu.Lock()
			defer g.mu.Unlock()
			g.elsewhere = elsewhere
			g.changed(&f)
		}
	})
}

// Recipients returns the number of members that Publish would send m to, and sets m.To as that does.
func (gs *Groups) Recipients(m *msg.Message, except *Member) int {
	_, g := gs.names.find(m.To)
	if g == nil {
		return 0
	}
	g = g.rlockCurrent()
	defer g.mu.RUnlock()
	m.To = g.name
	if _, in := g.index[except]; in {
		return len(g.members) - 1
	}
	return len(g.members)
}

// Names returns the names of the groups of m.
func (gs *Groups) Names(m *Member) (names []msg.Address) {
	gs.moving.RLock()
	defer gs.moving.RUnlock()
	for g := range m.groups {
		names = append(names, g.name)
	}
	return names
}
