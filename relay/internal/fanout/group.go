package fanout

import (
	"sync"

	"github.com/sotto-relay/sotto/relay/msg"
)

// A group is a set of members. It exists while it has any.
type group struct {
	mu         sync.RWMutex
	name       msg.Address
	members    []*Member
	index      map[*Member]int // index holds each member's position in members.
	mergedInto *group          // where the members are now, if they have moved
	roster     *roster         // nil unless a member watches
	elsewhere  Summary         // the members on other servers
}

// size returns the number of members on all servers. The caller holds mu.
func (g *group) size() int { return len(g.members) + g.elsewhere.Members }

// add adds a new member. The caller holds mu.
func (g *group) add(m *Member) {
	if m.groups == nil {
		m.groups = make(map[*group]struct{})
	}
	m.groups[g] = struct{}{}
	g.index[m] = len(g.members)
	g.members = append(g.members, m)
}

// remove removes a member, and reports whether the group is now empty.
func (g *group) remove(m *Member) (empty bool) {
	if delete(m.groups, g); len(m.groups) == 0 {
		m.groups = nil // an emptied map keeps its memory
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	i, n := g.index[m], len(g.members)-1
	last := g.members[n]
	g.members[i], g.index[last] = last, i
	g.members[n] = nil
	g.members = g.members[:n]
	delete(g.index, m)
	g.unwatch(m)
	g.changed(m.Flusher)
	return n == 0
}

// rlockCurrent returns the group that has g's members now, locked for reading.
func (g *group) rlockCurrent() *group {
	for {
		g.mu.RLock()
		next := g.mergedInto
		if next == nil {
			return g
		}
		g.mu.RUnlock()
		g = next
	}
}

// merge moves the members of the smaller of two groups into the larger one, which it returns. The
// caller holds Groups.moving for writing, so nobody else locks two groups.
func merge(a, b *group) *group {
	if len(a.members) < len(b.members) {
		a, b = b, a
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, m := range b.members {
		delete(m.groups, b)
		if _, in := m.groups[a]; !in {
			a.add(m)
		}
		if b.isWatchedBy(m) {
			b.unwatch(m)
			a.watch(m)
		}
	}
	if a.roster != nil {
		a.roster.updateAfter(0) // once the group has its new name
	}
	b.members, b.index, b.mergedInto = nil, nil, a
	return a
}
