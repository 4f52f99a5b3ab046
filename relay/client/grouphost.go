package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay/client/internal/exchange"
)

// maxRosterAttempts limits the attempts at a change that others keep overtaking.
const maxRosterAttempts = 32

var (
	errNotHosted    error = noKeyError("client: the relay has no roster of this group that lists the Client; the owner or an admin must add it, or connect to restore the roster")
	errRosterBehind       = errors.New("client: the relay's roster of this group is outdated; the owner or an admin must connect to repair it")
	errOtherRelay         = errors.New("client: the group's roster and logs are at a relay with another key; connect to that one, or if it is gone, have the owner call Group.Move")
	errRelayRoster        = errors.New("client: the relay sent an invalid roster")
)

// A rosterSync keeps the Client's hosted rosters and the relay's the same (spec groups.md, "Changing a
// hosted roster").
type rosterSync struct {
	life      context.Context
	identity  *crypto.Identity
	secondary bool
	links     *exchange.Table
	table     *groupTable
	jobs      *groupJobs
	mail      *groupMailer
	blocks    *keyBlocks
}

// connected compares the hosted rosters after a login.
func (y *rosterSync) connected(link *exchange.Link) {
	if !link.Supported || y.secondary {
		return
	}
	y.jobs.post(func() {
		names, _ := y.table.names()
		for _, n := range names {
			if s := y.table.state(n); s.isHosted() && s.Roster.Relay == link.Relay && link.Context.Err() == nil && !y.table.session(n).hasCompared(link, nil) {
				y.jobs.report(y.refresh(y.life, link, n))
			}
		}
	})
}

// refreshLater compares a group's roster with the relay's.
func (y *rosterSync) refreshLater(n groupName) {
	y.jobs.post(func() {
		if link := y.links.Current(); link != nil && link.Supported { // or else after the next login
			y.jobs.report(y.refresh(y.life, link, n))
		}
	})
}

// fetchKey looks for the key of a later epoch, once in each epoch.
func (y *rosterSync) fetchKey(n groupName, s *groupState) {
	switch {
	case s.hasEnded() || !y.table.session(n).firstHelp(y.table.self, s.epoch()):
	case s.isHosted():
		y.refreshLater(n)
	case !y.table.owns(n):
		y.mail.askLater(n)
	}
}

// refresh is compare for a caller that does not hold the group's lock.
func (y *rosterSync) refresh(ctx context.Context, link *exchange.Link, n groupName) error {
	unlock, err := y.table.session(n).lock(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	return y.compare(ctx, link, n)
}

// compare adopts the relay's roster or repairs it. The caller holds the group's lock.
func (y *rosterSync) compare(ctx context.Context, link *exchange.Link, n groupName) error {
	if err := y.reconcile(ctx, link, n); err != nil {
		return err
	}
	if s := y.table.state(n); s.isAdmin(n, y.table.self) && s.isHosted() && s.Roster.Epoch < s.keyEpoch() {
		c := &groupChange{rekey: true, remove: s.Removed}
		if !y.table.owns(n) {
			c.remove = without(c.remove, s.admins())
		}
		_, err := y.submitChange(ctx, link, n, s, c, false)
		if isRefused(err, frame.CodeExpired) { // the key is that of a later roster
			return y.reconcile(ctx, link, n)
		} else if err != nil {
			return err
		}
		y.mail.tellLater(n, s)
	}
	return nil
}

// reconcile returns nil when the Client and the relay have the same roster.
func (y *rosterSync) reconcile(ctx context.Context, link *exchange.Link, n groupName) error {
	for attempt := 0; ; attempt++ {
		s := y.table.state(n)
		var ours *roster.Roster                                   // if the Client can present it
		elsewhere := s.isHosted() && s.Roster.Relay != link.Relay // unless the group has moved here
		if s.isHosted() && !elsewhere && len(s.Roster.KeyBlock) > 0 {
			ours = s.Roster
		}
		theirs, err := fetchRoster(ctx, link, y.table.self, n.address(), ours)
		if err != nil {
			return err
		}
		if theirs != nil && s.accepts(theirs) {
			if theirs != ours {
				err = y.adopt(ctx, theirs, true)
			}
			if err == nil {
				y.table.session(n).noteCompared(link, nil)
			}
			return err
		}
		switch {
		case y.table.state(n).hasEnded():
			return ErrRemoved
		case elsewhere:
			return errOtherRelay
		case !s.isHosted():
			y.table.session(n).noteCompared(link, nil)
			return errNotHosted
		case attempt == 0 && ours != nil:
			err = submitRoster(ctx, link, ours, true)
		case attempt <= 1 && s.isAdmin(n, y.table.self):
			if _, err = y.submitChange(ctx, link, n, s, new(groupChange), true); err == nil {
				y.mail.tellLater(n, s)
			}
		case theirs != nil:
			return errRosterBehind
		case ours != nil:
			return ErrRemoved
		default:
			return errNotHosted
		}
		if err != nil && !isRefused(err, frame.CodeExpired) && !isRefused(err, frame.CodeNotInRoom) {
			return err
		}
	}
}

// adopt stores a roster from the relay, and the key in it. Unless the application has asked for the
// group, joining it needs consent.
func (y *rosterSync) adopt(ctx context.Context, r *roster.Roster, asked bool) error {
	n, key := groupName{r.Admins.Owner, r.Admins.Group}, y.blocks.openFrame(r)
	var before *groupState
	var mustTell bool
	err := y.table.update(ctx, n, func(s *groupState) (*groupState, error) {
		if s == nil || s.hasEnded() {
			if s != nil && !hasJoinedAfter(r, y.table.self, s.Ended) {
				return nil, ErrRemoved
			}
			if !asked && !y.table.owns(n) && !y.table.consents(n) {
				return nil, errGroupUnasked
			}
			s = s.rejoined()
		} else if !s.accepts(r) {
			return nil, nil
		}
		// The owner passes on an admin's change. A new roster that the Client has signed, in a known group,
		// means that it was interrupted before it could tell.
		signed := r.Signer == y.table.self
		mustTell = y.table.owns(n) && !signed || signed && s.Roster != nil && s.Roster.ID != r.ID
		mustTell = mustTell && r.Epoch >= s.keyEpoch() // or else compare starts a new epoch, and tells of that
		before, s = s, s.withRoster(r).withUntold(s.Untold || mustTell)
		if key == nil {
			key = s.latest()
		}
		if key == nil {
			return s, nil
		}
		return s.with(key), nil
	})
	if err == nil && mustTell {
		y.mail.tellLater(n, before)
	}
	return err
}

// commitAt is groupEditor.commit for a roster that is or becomes hosted.
func (y *rosterSync) commitAt(ctx context.Context, link *exchange.Link, n groupName, c *groupChange) (before *groupState, unsealed, err error) {
	for range maxRosterAttempts {
		switch err := y.compare(ctx, link, n); {
		case c.move && err == nil:
			return nil, nil, errChangeUnneeded
		case err != nil && err != errNotHosted && (!c.move || err != errOtherRelay):
			return nil, nil, err
		}
		before = y.table.state(n)
		if unsealed, err = y.submitChange(ctx, link, n, before, c, c.move); !isRefused(err, frame.CodeExpired) {
			break
		}
	}
	return before, unsealed, err
}

// submitChange submits the successor of the roster in s, and stores it when the relay has accepted it.
func (y *rosterSync) submitChange(ctx context.Context, link *exchange.Link, n groupName, s *groupState, c *groupChange, repair bool) (unsealed, err error) {
	d, err := c.draft(y.identity, n, s)
	if err != nil {
		return nil, err
	} else if len(d.members) > roster.MaxMembers {
		return nil, errGroupTooLarge
	}
	d.roster.Relay = link.Relay
	if d.roster.KeyBlock, unsealed, err = y.blocks.sealKeyBlock(ctx, n, s, d, c.recipients(n, s)); err != nil {
		return nil, err
	}
	r, err := roster.Sign(y.identity, d.roster)
	if err == nil {
		err = submitRoster(ctx, link, r, repair)
	}
	if err == nil {
		err = y.table.keep(ctx, n, d, r)
	}
	if err != nil {
		y.table.session(n).noteCompared(nil, nil) // the relay may have the roster all the same
		return nil, err
	}
	if y.table.owns(n) {
		return nil, nil // its key letters fail for the same members
	}
	return unsealed, nil
}

// fetchRoster returns the relay's roster, or nil if it has none that lists self. If it is the same as
// ours, which may be nil, the result is ours.
func fetchRoster(ctx context.Context, link *exchange.Link, self crypto.PublicKey, group logs.Group, ours *roster.Roster) (*roster.Roster, error) {
	read := logs.Read{Log: group.Roster()}
	if ours != nil {
		read.After.ID = ours.ID
	}
	reply, err := callRelay(ctx, link, frame.TypeRead, read.Append(nil))
	switch {
	case isRefused(err, frame.CodeNotInRoom):
		return nil, nil
	case err != nil:
		return nil, err
	case len(reply.Entries) == 0:
		return ours, nil
	}
	f, err := frame.DecodeBrep(reply.Entries[0].Frame)
	if err != nil || f.Type != frame.TypeRoster || len(f.Payload) == 0 {
		return nil, errRelayRoster
	}
	r, err := roster.Parse(f.Payload[1:])
	if err == nil {
		err = r.CheckEpoch(time.Now())
	}
	switch {
	case err != nil:
		return nil, fmt.Errorf("%w: %w", errRelayRoster, err)
	case r.Relay != link.Relay && ours == nil: // it has changed its identity
		return nil, nil
	case r.Address() != group || r.Relay != link.Relay || len(r.KeyBlock) == 0 || !r.Has(self):
		return nil, errRelayRoster
	}
	return r, nil
}

func submitRoster(ctx context.Context, link *exchange.Link, r *roster.Roster, repair bool) error {
	payload := slices.Concat([]byte{0}, r.Encoded, r.KeyBlock)
	if repair {
		payload[0] = 1
	}
	_, err := callRelay(ctx, link, frame.TypeRoster, payload)
	return err
}

// callRelay sends a frame and waits for the reply. A refusal is a *RefusedError.
func callRelay(ctx context.Context, link *exchange.Link, t frame.Type, payload []byte) (*logs.Reply, error) {
	reply, err := link.Call(ctx, &frame.Brep{Type: t, ID: randomID(), Payload: payload})
	if err == nil && reply.Code != 0 {
		return nil, &RefusedError{reply.Code, reply.Reason}
	}
	return reply, err
}
