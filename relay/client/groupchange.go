package client

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/roster"
)

var (
	errChangeUnneeded = errors.New("client: the group needs no change") // never returned to the application
	errGroupTooLarge  = fmt.Errorf("client: a group with logs or admins can have at most %d members beside its owner", roster.MaxMembers)
	errAdminUnlisted  = errors.New("client: an admin must be a member of the group; add it first")
	errRemovesOwner   = errors.New("client: the owner of a group cannot be removed")
	errSerialUsedUp   = errors.New("client: the roster's serial cannot grow; the group's owner must make the next change")
)

// A groupChange is what the owner or an admin wants to do. If another change comes first, it is applied
// again to the result.
type groupChange struct {
	add, remove []crypto.PublicKey
	admins      *[]crypto.PublicKey // nil keeps them
	rekey       bool                // start a new epoch
	share       bool                // send the key to all members again
	host        bool                // give the relay the roster
	move        bool                // even if another has it; a new list of admins makes it newer than all of those

	needed func(*groupState) bool // if set, the change is made only while this holds
}

// recipients returns the members that get the key even if they may have it.
func (c *groupChange) recipients(n groupName, s *groupState) []crypto.PublicKey {
	if c.share {
		return append(slices.Clone(s.Members), n.owner)
	}
	return c.add
}

// A groupDraft is the result of a change, before it is signed.
type groupDraft struct {
	key     *crypto.GroupKey
	members []crypto.PublicKey // in the order of joining
	roster  roster.Roster      // without a relay and key block
}

// draft applies the change to a state.
func (c *groupChange) draft(signer *crypto.Identity, n groupName, s *groupState) (*groupDraft, error) {
	if err := s.mayChange(n, signer.Public()); err != nil {
		return nil, err
	}
	if signer.Public() != n.owner && slices.Contains(c.remove, n.owner) {
		return nil, errRemovesOwner
	}
	if c.needed != nil && !c.needed(s) {
		return nil, errChangeUnneeded
	}
	d := &groupDraft{key: s.latest(), members: without(s.Members, c.remove)}
	listed := setOf(d.members)
	for _, k := range c.add {
		if k != n.owner && !listed[k] {
			d.members, listed[k] = append(d.members, k), true
		}
	}
	err := s.err()
	if c.rekey {
		d.key, err = keyAfter(n.id, s.epoch())
	}
	if err != nil {
		return nil, err
	}

	old := s.Roster
	if old == nil {
		old = new(roster.Roster)
	}
	d.roster = roster.Roster{Admins: old.Admins, Serial: old.Serial + 1, Epoch: d.key.Epoch(), Previous: old.ID}
	for _, k := range d.members {
		member, ok := old.Member(k)
		switch {
		case ok:
		case slices.Contains(c.add, k):
			member = roster.Member{Key: k, Since: d.key.Epoch()}
		default: // it joined while the group had no roster
			member = roster.Member{Key: k, Since: 1}
		}
		d.roster.Members = append(d.roster.Members, member)
	}

	admins := without(old.Admins.Keys, c.remove)
	if c.admins != nil {
		admins = without(*c.admins, []crypto.PublicKey{n.owner})
	}
	usedUp := old.Serial == math.MaxUint32
	switch {
	case len(without(admins, d.members)) > 0:
		return nil, errAdminUnlisted
	case s.Roster != nil && !usedUp && !c.move && slices.Equal(admins, old.Admins.Keys):
	case signer.Public() == n.owner:
		d.roster.Admins = roster.SignAdmins(signer, n.id, old.Admins.Serial+1, admins)
		d.roster.Serial = max(d.roster.Serial, 1)
	case usedUp:
		return nil, errSerialUsedUp
	default:
		return nil, ErrNotOwner
	}
	return d, nil
}

// keyAfter returns a new key for the epoch that follows one whose key may be unknown.
func keyAfter(id crypto.GroupID, epoch uint32) (*crypto.GroupKey, error) {
	anySecret := [32]byte{1} // Next does not use it
	previous, err := crypto.ParseGroupKey(append(binary.BigEndian.AppendUint32(id[:], epoch), anySecret[:]...))
	if err != nil {
		return nil, err
	}
	return previous.Next(time.Now())
}
