package logstore

import (
	"context"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/internal/logspace"
)

// This file implements spec logs.md, "Leaving".

// flagEnded marks the store's entry of a roster whose sole owner has left. Unlike a mark in marksBucket, the flag
// takes no room in the State, and expires with the roster.
const flagEnded = 2

var (
	errOwnerLeaves = &relay.Refusal{Code: relay.CodeDenied, Reason: "the owner cannot leave a group that has other members"}
	errNotAdmin    = &relay.Refusal{Code: relay.CodeDenied, Reason: "only the group's owner or an admin may ask who has left"}
	errHasLeft     = &relay.Refusal{Code: relay.CodeNotInRoom, Reason: "your key has left this group, and has not been added again"}
)

// joinedIn returns the epoch in which a member has joined. One that is above the roster's counts as zero.
func (r *storedRoster) joinedIn(key crypto.PublicKey) uint32 {
	m, _ := r.Member(key)
	if m.Since > r.Epoch {
		return 0
	}
	return m.Since
}

// Leave records that the peer has left a group, until it is added after the given epoch or uses the group.
// Calls must not overlap with those of Receive. The error is a *relay.Refusal.
func (s *Session) Leave(address logs.Group, epoch uint32) error {
	r, err := s.lookAt(address)
	if err == nil {
		err = s.leave(address, r, min(epoch, r.Epoch)) // a higher one would hide later additions
	}
	if err != nil {
		return s.refusal(err)
	}
	return nil
}

func (s *Session) leave(address logs.Group, r *storedRoster, epoch uint32) error {
	if r.Admins.Owner == s.key {
		if err := s.mayWrite(address.Roster(), r.size); err != nil {
			return err
		}
		return s.end(address)
	}
	k, left := s.keeper, mark{leftIn: epoch}
	if !left.hasLeft(r.joinedIn(s.key)) {
		return nil // the key has been added again, and may be using the group
	}
	old, found, err := k.getMark(s.conn.Context(), s.key, address)
	if err != nil || old.leftIn >= epoch {
		return err
	}
	err = s.putMark(address, left, !found)
	// Even after an error it may have been stored. The index goes first, because visits are refilled from it.
	k.index.unsetUsed(s.key, address)
	k.departures.Add(1)
	return err
}

// end takes a group off its owner's list. The roster stays, or a removed member could present an older one and read the logs.
func (s *Session) end(address logs.Group) error {
	g := s.hold(address)
	defer s.keeper.release(g)
	return g.change(s.conn.Context(), func(ctx context.Context) error {
		r, err := g.admit(ctx, s.key)
		if err != nil || r.hasEnded {
			return err
		}
		if len(r.Members) > 0 {
			return errOwnerLeaves
		}
		e, err := g.latest(ctx, address.Roster())
		if e == nil {
			return err
		}
		e.Flags |= flagEnded
		defer s.conn.Announce(e.To) // it may have been stored in spite of an error
		err = g.replace(ctx, e, logspace.Normal)
		if err != nil {
			return err
		}
		_, err = g.current(ctx) // Loading the roster updates the index.
		return err
	})
}

// HasLeft tells the owner or an admin whether a key that the roster lists has left. It is called like Leave.
func (s *Session) HasLeft(address logs.Group, key crypto.PublicKey) (bool, error) {
	r, err := s.lookAt(address)
	if err != nil {
		return false, s.refusal(err)
	}
	if !r.IsAdmin(s.key) {
		return false, errNotAdmin
	}
	left, err := s.keeper.hasLeft(s.conn.Context(), key, address, r)
	if err != nil {
		return false, s.refusal(err)
	}
	return left, nil
}

// lookAt returns a group's roster if the peer may read it. That is no use of the group.
func (s *Session) lookAt(address logs.Group) (*storedRoster, error) {
	err := s.conn.AskToRead(addressOf(address.Roster()))
	if err != nil {
		return nil, err
	}
	g := s.hold(address)
	defer s.keeper.release(g)
	return g.admit(s.conn.Context(), s.key)
}

// mayReadInvitation is mayRead for the mode logs.Invitation.
func (s *Session) mayReadInvitation(g *group) error {
	ctx := s.conn.Context()
	r, err := g.admit(ctx, s.key)
	if err != nil {
		return err
	}
	left, err := s.keeper.hasLeft(ctx, s.key, g.address, r)
	if left {
		return errHasLeft
	}
	return err
}

// hasLeft reports whether r lists a member that has left since it was added.
func (k *keeper) hasLeft(ctx context.Context, key crypto.PublicKey, address logs.Group, r *storedRoster) (bool, error) {
	_, listed := r.Member(key)
	if !listed {
		return false, nil
	}
	m, _, err := k.getMark(ctx, key, address)
	return m.hasLeft(r.joinedIn(key)), err
}
