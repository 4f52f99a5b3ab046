package client

import (
	"cmp"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay/client/internal/e2ee"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
)

// A group's old keys open publications that were made, and possibly retained, before its latest key.
const (
	groupKeys    = 8                 // per group, including the latest
	groupKeyTime = e2ee.KeyRetention // after a key was replaced
)

// A groupState is what is known of a group. It is never modified once it is in a groupTable. The
// methods that only read accept nil, which stands for an unknown group.
type groupState store.Group

// latest returns the newest key, or nil.
func (s *groupState) latest() *crypto.GroupKey {
	if s == nil || len(s.Keys) == 0 {
		return nil
	}
	return s.Keys[len(s.Keys)-1].GroupKey
}

// keyEpoch returns the epoch of the newest key, or zero.
func (s *groupState) keyEpoch() uint32 {
	if key := s.latest(); key != nil {
		return key.Epoch()
	}
	return 0
}

// epoch returns the newest epoch that is known, even if its key is not.
func (s *groupState) epoch() uint32 {
	if s == nil || s.Roster == nil {
		return s.keyEpoch()
	}
	return max(s.keyEpoch(), s.Roster.Epoch)
}

// usableKeys returns the keys that have not expired, oldest first.
func (s *groupState) usableKeys() []store.GroupKey {
	if s == nil {
		return nil
	}
	keys := s.Keys
	for len(keys) > 1 && time.Since(keys[0].Replaced) >= groupKeyTime {
		keys = keys[1:]
	}
	return keys
}

func (s *groupState) hasEnded() bool { return s != nil && s.Ended > 0 }
func (s *groupState) isHosted() bool { return s != nil && s.Roster != nil && s.Roster.IsHosted() }

// knowsMembers reports whether Members is complete. The owner needs no roster for that.
func (s *groupState) knowsMembers(owner bool) bool { return s != nil && (owner || s.Roster != nil) }

func (s *groupState) admins() []crypto.PublicKey {
	if s == nil || s.Roster == nil {
		return nil
	}
	return s.Roster.Admins.Keys
}

// isAdmin reports whether k is the owner or an admin of the group n.
func (s *groupState) isAdmin(n groupName, k crypto.PublicKey) bool {
	return k == n.owner || slices.Contains(s.admins(), k)
}

// mayChange returns nil if k is the owner or an admin of the known group n.
func (s *groupState) mayChange(n groupName, k crypto.PublicKey) error {
	switch {
	case s == nil && k == n.owner:
		return ErrNoGroupKey
	case s.hasEnded():
		return ErrRemoved
	case !s.isAdmin(n, k):
		return ErrNotOwner
	}
	return nil
}

// err implements Group.Err.
func (s *groupState) err() error {
	switch {
	case s.hasEnded():
		return ErrRemoved
	case s.latest() == nil || s.keyEpoch() < s.epoch():
		return ErrNoGroupKey
	}
	return nil
}

// accepts reports whether r may take the place of the state's roster.
func (s *groupState) accepts(r *roster.Roster) bool {
	switch {
	case s == nil || s.Roster == nil:
		return true
	case r.IsHosted() != s.isHosted():
		return r.IsHosted()
	case r.IsHosted():
		return r.Compare(s.Roster) >= 0
	}
	return cmp.Or(cmp.Compare(r.Epoch, s.Roster.Epoch), r.Compare(s.Roster)) >= 0 // a restored owner repeats serials
}

// with returns a state that has k as its latest key, unless that is older, and no keys that are too old
// or exceed groupKeys. It also takes the log keys from the key block, if k opens that.
func (s *groupState) with(k *crypto.GroupKey) *groupState {
	next := *s
	if k.Epoch() > s.keyEpoch() || k.Epoch() == s.keyEpoch() && !k.Equal(s.latest()) {
		keys := slices.DeleteFunc(slices.Clone(s.usableKeys()), func(old store.GroupKey) bool { return old.Epoch() == k.Epoch() })
		if last := len(keys) - 1; last >= 0 && keys[last].Replaced.IsZero() {
			keys[last].Replaced = time.Now()
		}
		next.Keys = append(keys[max(0, len(keys)+1-groupKeys):], store.GroupKey{GroupKey: k})
	}
	if keys := openLogKeys(s.Roster, k); keys != nil {
		next.LogKeys = s.LogKeys.With(keys)
	}
	return &next
}

// openLogKeys returns the log keys of a roster, or nil if k does not open them. Both may be nil.
func openLogKeys(r *roster.Roster, k *crypto.GroupKey) roster.LogKeys {
	if r == nil || k == nil || k.Epoch() != r.Epoch {
		return nil
	}
	block, err := roster.ParseKeyBlock(r.KeyBlock)
	if err != nil {
		return nil
	}
	keys, _ := block.Open(r.Address(), k)
	return keys
}

// withRoster returns a state with another roster, which may be nil. Members keep their order.
func (s *groupState) withRoster(r *roster.Roster) *groupState {
	members := s.Members
	if r != nil {
		members = nil
		for _, m := range r.Members {
			members = append(members, m.Key)
		}
		members = append(without(s.Members, without(s.Members, members)), without(members, s.Members)...)
	}
	next := s.withMembers(members)
	next.Roster = r
	return next
}

func (s *groupState) withMembers(members []crypto.PublicKey) *groupState {
	next := *s
	next.Members, next.Asked = members, without(s.Asked, without(s.Asked, members))
	return &next
}

func (s *groupState) withUntold(untold bool) *groupState {
	next := *s
	next.Untold = untold
	return &next
}

// withRemovals returns a state that remembers who has been removed since the state before. A roster that
// is older than the key comes from a restored relay, and says nothing about that.
func (s *groupState) withRemovals(before *groupState) *groupState {
	if before == nil || s.Roster == nil || s.Roster.Epoch < s.keyEpoch() || s.Roster == before.Roster {
		return s
	}
	next := *s
	removed := without(slices.Concat(without(before.Removed, before.Members), before.Members), s.Members)
	next.Removed = removed[max(0, len(removed)-roster.MaxMembers):]
	return &next
}

// ended returns the state of a former member, which still has its retained values to clear.
func (s *groupState) ended() *groupState {
	return &groupState{Ended: max(s.Ended, s.epoch()), Retained: s.Retained}
}

// rejoined returns a state on which an unknown or ended membership can begin.
func (s *groupState) rejoined() *groupState {
	if s == nil {
		return new(groupState)
	}
	return &groupState{Retained: s.Retained}
}

func setOf[T comparable](list []T) map[T]bool {
	set := make(map[T]bool, len(list))
	for _, v := range list {
		set[v] = true
	}
	return set
}

// without returns a copy of list that has none of the unwanted values.
func without[T comparable](list, unwanted []T) []T {
	set := setOf(unwanted)
	return slices.DeleteFunc(slices.Clone(list), func(v T) bool { return set[v] })
}
