package groups

import (
	"math"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/roster"
)

// A change is what the owner or an admin wants to do to the roster.
type change struct {
	add, remove []crypto.PublicKey
	admins      []crypto.PublicKey
	setsAdmins  bool
	rekey       bool   // start a new epoch
	mayRekey    bool   // do so if the current key is missing
	share       bool   // give all members the key again
	hosted      bool   // the relay is to have the roster
	isAutomatic bool   // the application has not asked for it
	move        bool   // a new list of admins makes it newer than all rosters at another relay
	above       uint32 // the admin serial of a move that it has to lift, or zero
}

// needsRepair reports whether an admin has to replace the roster before the group can be written to.
func (s *State) needsRepair() bool {
	return s.Roster != nil && (s.floor() > s.Roster.Epoch || s.Ledger.needsRepair(s.Roster))
}

// draft returns the successor of the roster of s after a change by self. It also makes all repairs that are due.
func draft(s *State, self crypto.PublicKey, id crypto.GroupID, c change, env Env) (Sign, error) {
	old := s.Roster
	if old == nil {
		old = &roster.Roster{Admins: roster.Admins{Owner: s.Owner, Group: id}}
	}
	d := Sign{Base: s.Roster, Key: s.Latest(), LogKeys: s.LogKeys, Renew: c.add}
	d.Draft = roster.Roster{Previous: old.ID, Epoch: s.KeyEpoch()}
	if c.share {
		d.Renew = append(slices.Clone(s.Members), s.Owner)
	}
	switch {
	case self != s.Owner && slices.Contains(c.remove, s.Owner):
		return Sign{}, ErrRemovesOwner
	case c.rekey || s.needsRepair() || c.mayRekey && !s.HasKey():
		d.Key, d.Draft.Epoch = nil, nextEpoch(max(s.floor(), s.SignedEpoch), env)
	case !s.HasKey():
		return Sign{}, s.Err()
	}
	d.Draft.Members = membersAfter(s, c, d.Draft.Epoch)

	lead := roster.MaxEpochLead
	if self == s.Owner && c.isAutomatic { // an admin can cause these, and must not use up what its removal needs
		lead += 30 * time.Minute
	} else if self == s.Owner {
		lead = roster.OwnerEpochLead
	}
	switch {
	case d.Draft.Epoch == 0:
		return Sign{}, &EpochError{math.MaxUint32}
	case !c.hosted:
	case len(d.Draft.Members) > roster.MaxMembers:
		return Sign{}, ErrTooLarge
	case env.RelayNow > 0 && int64(d.Draft.Epoch) > (env.RelayNow+lead.Milliseconds())/second:
		return Sign{}, &EpochError{d.Draft.Epoch}
	default:
		d.Draft.Relay = env.Relay
	}

	serial := uint64(old.Serial) + 1
	for _, w := range s.Ledger.Witnesses {
		if w.Admins.Serial == old.Admins.Serial {
			serial = max(serial, uint64(w.Serial)+1)
		}
	}
	if s.needsRepair() {
		serial++ // see State.adopt
	}
	admins := without(old.Admins.Keys, slices.Concat(c.remove, without(s.Ledger.conflicts(old), c.add)))
	if c.setsAdmins {
		admins = without(c.admins, []crypto.PublicKey{s.Owner})
	}
	isSameList := len(without(admins, old.Admins.Keys))+len(without(old.Admins.Keys, admins)) == 0
	d.Draft.Admins, d.Draft.Serial = old.Admins, uint32(serial)
	switch {
	case len(without(admins, keysOf(d.Draft.Members))) > 0:
		return Sign{}, ErrAdminUnlisted
	case s.Roster != nil && isSameList && !c.move && serial <= math.MaxUint32 && s.SignedAdmins <= old.Admins.Serial:
	case self == s.Owner:
		highest := max(old.Admins.Serial, s.SignedAdmins, c.above)
		d.Draft.Admins = roster.Admins{Owner: self, Group: id, Serial: highest + 1, Keys: admins}
		if serial > math.MaxUint32 {
			d.Draft.Serial = restartSerial
		}
	case isSameList:
		return Sign{}, ErrSerialUsedUp
	default:
		return Sign{}, ErrNotOwner
	}
	return d, nil
}

// nextEpoch returns the number of the epoch after a given one, or zero if there is none. It is the time if
// possible, so that an owner that has lost its latest keys does not give their numbers to others. A clock
// that no relay has confirmed could put the epoch out of reach.
func nextEpoch(after uint32, env Env) uint32 {
	if now := min(env.Now, env.RelayNow) / second; after > 0 && now > int64(after) && now < math.MaxUint32 {
		return uint32(now)
	}
	return after + 1
}

// membersAfter returns the members after a change in an epoch, in the order of joining.
func membersAfter(s *State, c change, epoch uint32) (members []roster.Member) {
	adding, omitted := setOf(c.add), setOf(append(slices.Clone(c.remove), s.Owner))
	list := func(k crypto.PublicKey, since uint32) {
		if adding[k] {
			since = epoch
		}
		if !omitted[k] && !s.Ledger.isRemoved(k, since) {
			members, omitted[k] = append(members, roster.Member{Key: k, Since: since}), true
		}
	}
	for _, m := range s.listed() {
		list(m.Key, m.Since)
	}
	for _, k := range c.add {
		list(k, epoch)
	}
	// An addition that is repeated keeps its epoch, so that it cannot undo a removal that this client has missed.
	for _, a := range s.Ledger.Overtaken {
		if s.IsAdmin(a.By) && len(members) < roster.MaxMembers {
			list(a.Key, max(1, a.Since))
		}
	}
	return members
}
