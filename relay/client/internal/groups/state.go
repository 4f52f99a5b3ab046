package groups

import (
	"slices"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/roster"
)

// Durations, in milliseconds.
const (
	second = 1000
	minute = 60 * second
	hour   = 60 * minute
	day    = 24 * hour
)

// A group's old keys open publications that were made, and possibly retained, before its latest key.
const (
	MaxKeys = 8        // per group, including the latest
	KeyTime = 15 * day // after a key was replaced
)

// A State is what a client stores of a group. Neither it nor its slices are modified once a step has
// returned it. The exported methods accept nil, which stands for an unknown group.
type State struct {
	Owner   crypto.PublicKey
	Members []crypto.PublicKey // without the owner, in the order of joining; those of Roster if there is one
	Roster  *roster.Roster     // may be nil

	Keys         []Key // in the order of their epochs; may be empty
	Unconfirmed  bool  // none of them is known to belong to Roster
	LogKeys      roster.LogKeys
	LacksLogKeys bool  // the key block may have more; see also IsUnproven
	BlockDue     int64 // when to fetch the whole key block, or zero

	Ledger Ledger

	// The highest numbers that this client has signed. The relay may keep a roster that it has refused.
	SignedAdmins, SignedEpoch uint32

	// The serial of the last hosted roster that this client has signed. It tells that from those of other devices.
	SignedSerial uint32

	Untold  []Notice
	Asked   []crypto.PublicKey // members that get a RosterLetter from this client, the owner
	Invited []Invitation       // by this client, the owner

	// Whatever others have left unanswered is repeated at RetryAt, after a pause of RetryPause.
	RetryAt, RetryPause int64

	Ended       uint32 // the last epoch of a membership that has ended, or zero
	EndedAdmins uint32 // the admin serial at that time, if an admin ended it

	Retained []RetainedName // oldest first; only the driver uses them
}

// A Key is the group key of one epoch.
type Key struct {
	Key      *crypto.GroupKey
	Replaced int64 // zero for the latest key
}

// A Notice is somebody who has yet to be told of a change.
type Notice struct {
	Peer    crypto.PublicKey
	WithKey bool // it may lack the key
}

// An Invitation has not been acknowledged by an AskSignal.
type Invitation struct {
	Peer  crypto.PublicKey
	Again bool // the key was listed already, so it may have left meanwhile
}

// A RetainedName is a blinded topic under which this client has retained a value.
type RetainedName struct {
	Epoch uint32 // of the key that blinded the name
	Name  string
}

// IsJoined reports whether the group is known, and the membership has not ended.
func (s *State) IsJoined() bool { return s != nil && s.Ended == 0 }

// HasEnded reports whether the client was removed or has left.
func (s *State) HasEnded() bool { return s != nil && s.Ended > 0 }

// IsHosted reports whether the roster names a relay.
func (s *State) IsHosted() bool { return s != nil && s.Roster != nil && s.Roster.IsHosted() }

// IsUnproven reports whether the client has only a letter with the key of a hosted group, and no roster. The letter may be
// from a membership that has ended.
func (s *State) IsUnproven() bool { return s.IsJoined() && s.Roster == nil && s.LacksLogKeys }

// Latest returns the newest key, or nil.
func (s *State) Latest() *crypto.GroupKey {
	if s == nil || len(s.Keys) == 0 {
		return nil
	}
	return s.Keys[len(s.Keys)-1].Key
}

// KeyEpoch returns the epoch of the newest key, or zero.
func (s *State) KeyEpoch() uint32 {
	if key := s.Latest(); key != nil {
		return key.Epoch()
	}
	return 0
}

// Epoch returns the epoch of the newest key or of the roster, whichever is higher.
func (s *State) Epoch() uint32 {
	if s == nil || s.Roster == nil {
		return s.KeyEpoch()
	}
	return max(s.KeyEpoch(), s.Roster.Epoch)
}

// UsableKeys returns the keys that have not expired, oldest first.
func (s *State) UsableKeys(now int64) []Key {
	if s == nil {
		return nil
	}
	keys := s.Keys
	for len(keys) > 1 && now-keys[0].Replaced >= KeyTime {
		keys = keys[1:]
	}
	return keys
}

// Admins returns the admins, without the owner.
func (s *State) Admins() []crypto.PublicKey {
	if s == nil || s.Roster == nil {
		return nil
	}
	return s.Roster.Admins.Keys
}

// IsAdmin reports whether k is the owner or an admin.
func (s *State) IsAdmin(k crypto.PublicKey) bool {
	return s != nil && (k == s.Owner || slices.Contains(s.Admins(), k))
}

// KnowsMembers reports whether Members is complete at the client self. The owner needs no roster for that.
func (s *State) KnowsMembers(self crypto.PublicKey) bool {
	return s != nil && (s.Owner == self || s.Roster != nil)
}

// Has reports whether k is the owner, or is listed and has not been removed.
func (s *State) Has(k crypto.PublicKey) bool {
	switch {
	case s == nil:
		return false
	case k == s.Owner:
		return true
	case s.Roster == nil:
		return slices.Contains(s.Members, k)
	}
	m, listed := s.Roster.Member(k)
	return listed && !s.Ledger.isRemoved(k, since(m, s.Roster))
}

// Admits reports whether the client self accepts what from has published under one of its keys. key is nil
// if the publication is not sealed.
func (s *State) Admits(self, from crypto.PublicKey, key *crypto.GroupKey) bool {
	// Whoever has a key that is safe to write with has been added, perhaps by a roster that is on its way.
	return !s.KnowsMembers(self) || s.Has(from) || key != nil && key == s.Latest() && s.Err() == nil
}

// Err returns nil if the latest key is safe to write with and to share, and otherwise the reason.
func (s *State) Err() error {
	switch {
	case s == nil:
		return ErrNoKey
	case s.Ended > 0:
		return ErrRemoved
	case !s.HasKey() && s.IsHosted():
		return ErrKeyLost
	case !s.HasKey():
		return ErrNoKey
	case s.Roster == nil:
		return nil
	}
	if conflicts := s.Ledger.conflicts(s.Roster); len(conflicts) > 0 {
		return &ConflictError{conflicts[0]}
	}
	// Only the owner makes the keys of a group that is not hosted, so one that comes without its roster will do,
	// unless the owner may have forgotten a removal.
	if s.floor() > s.Roster.Epoch && (s.IsHosted() || len(s.Ledger.Removed) > 0) {
		return ErrBehind
	}
	return nil
}

// HasKey reports whether the client has the key of its roster, or any key if it has no roster.
func (s *State) HasKey() bool {
	return s.Latest() != nil && (s.Roster == nil || !s.Unconfirmed && s.KeyEpoch() >= s.Roster.Epoch)
}

// floor returns the highest epoch that the group is known to have reached.
func (s *State) floor() uint32 { return max(s.Epoch(), s.Ledger.epoch()) }

// joinedIn returns the epoch in which a member has joined, or zero if that is unknown.
func (s *State) joinedIn(k crypto.PublicKey) uint32 {
	if s.Roster == nil {
		return 0
	}
	m, _ := s.Roster.Member(k)
	return since(m, s.Roster)
}

// listed returns the members in the order of joining, with the epochs in which they did.
func (s *State) listed() []roster.Member {
	members := make([]roster.Member, len(s.Members))
	for i, k := range s.Members {
		members[i] = roster.Member{Key: k, Since: s.KeyEpoch()} // without a roster, the latest that it can be
		if s.Roster != nil {
			members[i].Since = max(1, s.joinedIn(k))
		}
	}
	return members
}

// accepts reports whether r may take the place of the roster.
func (s *State) accepts(r *roster.Roster) bool { return s.Roster == nil || order(r, s.Roster) >= 0 }

// adopt takes an accepted roster. key is nil unless it is known to belong to r. logKeys may be empty.
func (s *State) adopt(self crypto.PublicKey, r *roster.Roster, key *crypto.GroupKey, logKeys roster.LogKeys, now int64) {
	old, keepsKey := s.Roster, s.keepsKey(r)
	if old == nil || old.ID != r.ID {
		s.Ledger = s.Ledger.follow(self, old, r)
		s.Roster = r
		s.setMembers(keysOf(r.Members))
		// A repair skips a serial, because its block may have the log keys of another fork.
		isNext := old != nil && r.Previous == old.ID && r.Serial == old.Serial+1
		hasSameKey := keepsKey || key != nil && s.Latest() != nil && key.Equal(s.Latest()) && old != nil && old.Epoch == r.Epoch
		s.LacksLogKeys = r.IsHosted() && (s.LacksLogKeys || !isNext && !hasSameKey)
		if r.IsHosted() { // a later key was made by an admin that had lost its rights, or came without a roster
			s.Keys = filter(s.Keys, func(k Key) bool { return k.Key.Epoch() <= max(r.Epoch, s.Ledger.epoch()) })
		}
	} else if len(r.KeyBlock) > 0 {
		s.Roster = r
	}
	if s.Unconfirmed = key == nil && !keepsKey; key != nil {
		s.addKey(key, now)
	}
	if r.IsHosted() {
		s.LogKeys = s.LogKeys.With(logKeys)
	}
	switch {
	case !r.IsHosted() || len(s.Roster.KeyBlock) > 0:
		s.BlockDue = 0
	case s.BlockDue == 0: // members spread their downloads over a day
		s.BlockDue = now + hour + int64(self[0])*23*hour/256
	}
}

// keepsKey reports whether the key of the present roster is also that of r.
func (s *State) keepsKey(r *roster.Roster) bool {
	return s.Roster != nil && s.HasKey() && r.Epoch == s.Roster.Epoch && (r.ID == s.Roster.ID || r.Previous == s.Roster.ID)
}

// addKey adds a key after those of the same and earlier epochs, and drops keys that are too old or too many.
func (s *State) addKey(key *crypto.GroupKey, now int64) {
	if s.Latest() != nil && s.Latest().Equal(key) {
		return
	}
	others := filter(s.UsableKeys(now), func(k Key) bool { return !k.Key.Equal(key) })
	earlier := filter(others, func(k Key) bool { return k.Key.Epoch() <= key.Epoch() })
	keys := slices.Concat(earlier, []Key{{Key: key}}, others[len(earlier):])
	for i := range len(keys) - 1 {
		if keys[i].Replaced == 0 {
			keys[i].Replaced = now
		}
	}
	s.Keys = last(keys, MaxKeys)
}

// setMembers replaces the members. Those that stay keep their order.
func (s *State) setMembers(members []crypto.PublicKey) {
	listed := setOf(members)
	s.Members = append(filter(s.Members, func(k crypto.PublicKey) bool { return listed[k] }), without(members, s.Members)...)
	s.Asked = filter(s.Asked, func(k crypto.PublicKey) bool { return listed[k] })
	s.Invited = filter(s.Invited, func(i Invitation) bool { return listed[i.Peer] })
}

// schedule sets the next retry to a pause after a time.
func (s *State) schedule(after, pause int64) { s.RetryAt, s.RetryPause = after+pause, pause }

// postpone schedules the next retry after a longer pause than the last.
func (s *State) postpone(now int64) { s.schedule(now, min(max(4*s.RetryPause, firstPause), day)) }

// ended returns the state of a former member, which still has its retained values to clear.
func (s *State) ended() *State {
	return &State{Owner: s.Owner, Ended: max(1, s.Epoch()), Retained: s.Retained}
}

// mayRejoin reports whether a roster that lists the former member self shows a new membership.
func (s *State) mayRejoin(self crypto.PublicKey, r *roster.Roster) bool {
	m, _ := r.Member(self)
	return self != s.Owner && Membership{since(m, r), r.Admins.Serial, s.Ended, s.EndedAdmins}.IsActive()
}

// Upgrade completes a State from a record of an earlier version, with its removed keys and whether it may have
// failed to tell the members of a change. Removals had no epoch then, and get that of the latest key.
func (s *State) Upgrade(removed []crypto.PublicKey, untold bool) {
	if s.HasEnded() {
		return
	}
	for _, k := range removed {
		s.Ledger = s.Ledger.withRemoval(k, s.Epoch())
	}
	if s.Ledger.Missed = s.Epoch(); s.Roster != nil {
		s.Ledger, s.LacksLogKeys = s.Ledger.settle(crypto.PublicKey{}, s.Roster), s.IsHosted() && len(s.Roster.KeyBlock) == 0
	}
	if untold {
		for _, k := range slices.Concat(s.Members, without(removed, s.Members)) {
			s.Untold = append(s.Untold, Notice{k, true})
		}
	}
}
