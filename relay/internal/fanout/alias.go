package fanout

import (
	"container/heap"
	"time"

	"github.com/sotto-relay/sotto/internal/indexheap"
	"github.com/sotto-relay/sotto/relay/msg"
)

// An alias is the former name of a group that has moved.
type alias struct {
	from, to   msg.Address // The new name, to, may have become an alias as well.
	expires    time.Time
	ownerCount *int // see Member.aliases

	// Owned by the aliasSet.
	hops  int // length of the longest chain of aliases that ends with this one
	index int // index is the position in byExpiry.
}

func (a *alias) expired(now time.Time) bool { return !now.Before(a.expires) }

// An aliasSet tracks when the directory's aliases expire, and how long their chains are. It is
// guarded by Groups.moving.
type aliasSet struct {
	names    *directory
	byExpiry indexheap.Heap[*alias]
	incoming map[msg.Address]map[int]int // incoming counts the aliases by their target and their hops.
}

func (s *aliasSet) add(a *alias) {
	*a.ownerCount++
	heap.Push(&s.byExpiry, a)
	a.hops = s.longestChain(a.from) + 1
	s.countIncoming(a, 1)
	s.updateHops(a.to)
}

func (s *aliasSet) remove(a *alias) {
	*a.ownerCount--
	heap.Remove(&s.byExpiry, a.index)
	s.countIncoming(a, -1)
	s.updateHops(a.to)
}

// expire removes the expired aliases, from the directory too.
func (s *aliasSet) expire(now time.Time) {
	for len(s.byExpiry) > 0 && s.byExpiry[0].expired(now) {
		s.delete(s.byExpiry[0])
	}
}

// delete is like remove, but also takes a out of the directory.
func (s *aliasSet) delete(a *alias) {
	s.remove(a)
	s.names.deleteAlias(a.from)
}

// resolve returns the name at the end of the chain that begins at name.
func (s *aliasSet) resolve(name msg.Address) msg.Address {
	for a := s.names.alias(name); a != nil; a = s.names.alias(name) {
		name = a.to
	}
	return name
}

// longestChain returns the length of the longest chain that leads to name.
func (s *aliasSet) longestChain(name msg.Address) (n int) {
	for hops := range s.incoming[name] {
		n = max(n, hops)
	}
	return n
}

func (s *aliasSet) countIncoming(a *alias, delta int) {
	counts := s.incoming[a.to]
	if counts == nil {
		if s.incoming == nil {
			s.incoming = make(map[msg.Address]map[int]int)
		}
		counts = make(map[int]int)
		s.incoming[a.to] = counts
	}
	if counts[a.hops] += delta; counts[a.hops] == 0 {
		delete(counts, a.hops)
	}
	if len(counts) == 0 {
		delete(s.incoming, a.to)
	}
}

// updateHops corrects the hops along the chain that begins at name.
func (s *aliasSet) updateHops(name msg.Address) {
	for a := s.names.alias(name); a != nil; a = s.names.alias(a.to) {
		hops := s.longestChain(a.from) + 1
		if hops == a.hops {
			return
		}
		s.countIncoming(a, -1)
		a.hops = hops
		s.countIncoming(a, 1)
	}
}

// Before and SetIndex implement indexheap.Item. The alias that expires first is at the top.
func (a *alias) Before(other *alias) bool { return a.expires.Before(other.expires) }
func (a *alias) SetIndex(i int)           { a.index = i }
