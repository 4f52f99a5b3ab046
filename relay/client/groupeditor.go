package client

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay/client/internal/exchange"
)

// A groupEditor makes changes to groups, and has their members told.
type groupEditor struct {
	identity *crypto.Identity
	links    *exchange.Table
	table    *groupTable
	jobs     *groupJobs
	cleaner  *nameCleaner
	mail     *groupMailer
	relay    *rosterSync
}

// authorize is groupState.mayChange, after it has looked for a hosted roster that the Client may have missed.
func (e *groupEditor) authorize(ctx context.Context, n groupName) error {
	s, link := e.table.state(n), e.links.Current()
	if link != nil && link.Supported && (s.mayChange(n, e.table.self) != nil || !s.isHosted() && !e.table.session(n).hasCompared(link, nil)) {
		_ = e.relay.refresh(ctx, link, n) // most groups are not hosted
	}
	return e.table.state(n).mayChange(n, e.table.self)
}

// apply makes a change and tells the members. undelivered reports those that have not been told.
func (e *groupEditor) apply(ctx context.Context, n groupName, c *groupChange) (undelivered, err error) {
	before, unsealed, err := e.commit(ctx, n, c)
	switch {
	case err == errChangeUnneeded:
		return nil, nil
	case err != nil:
		return nil, err
	}
	return errors.Join(unsealed, e.mail.tell(ctx, n, before, c.recipients(n, before))), nil
}

// commit makes a change, first at the relay if the roster is or becomes hosted. It returns the state
// before. unsealed reports members that got no frame in the key block.
func (e *groupEditor) commit(ctx context.Context, n groupName, c *groupChange) (before *groupState, unsealed, err error) {
	unlock, err := e.table.session(n).lock(ctx)
	if err != nil {
		return nil, nil, err
	}
	defer unlock()
	if before = e.table.state(n); before.isHosted() || c.host {
		err = e.links.Retry(ctx, func(link *exchange.Link) (err error) {
			before, unsealed, err = e.relay.commitAt(ctx, link, n, c)
			return err
		})
		return before, unsealed, err
	}
	d, err := c.draft(e.identity, n, before)
	if err != nil {
		return nil, nil, err
	}
	var r *roster.Roster
	if len(d.members) <= roster.MaxMembers {
		if r, err = roster.Sign(e.identity, d.roster); err != nil {
			return nil, nil, err
		}
	}
	return before, nil, e.table.keep(ctx, n, d, r)
}

// remove begins a new epoch without some members, after it has cleared the values that the Client
// retained in the old one.
func (e *groupEditor) remove(ctx context.Context, n groupName, members []crypto.PublicKey) error {
	if err := e.authorize(ctx, n); err != nil {
		return err
	}
	unlock, err := e.table.lockNames(ctx)
	if err != nil {
		return err
	}
	unlock = sync.OnceFunc(unlock)
	defer unlock()
	cleared, refused, err := e.cleaner.clearRetained(ctx, e.table.retained(n))
	if err == nil {
		err = e.cleaner.forgetRetained(ctx, n, cleared)
	}
	if err != nil {
		return err
	}
	before, unsealed, err := e.commit(ctx, n, &groupChange{remove: members, rekey: true})
	if err != nil {
		return err
	}
	unlock()
	return errors.Join(refused, unsealed, e.mail.tell(ctx, n, before, nil))
}

// removeLeaver removes a member that has left in an epoch, unless it has joined again.
func (e *groupEditor) removeLeaver(ctx context.Context, n groupName, member crypto.PublicKey, epoch uint32) error {
	undelivered, err := e.apply(ctx, n, &groupChange{remove: []crypto.PublicKey{member}, rekey: true, needed: func(s *groupState) bool {
		return slices.Contains(s.Members, member) && (e.table.owns(n) || !s.isAdmin(n, member)) &&
			(s.Roster == nil || !hasJoinedAfter(s.Roster, member, epoch))
	}})
	e.jobs.report(undelivered)
	return err
}

// host gives the relay the roster of a group that the Client owns, unless it is hosted.
func (e *groupEditor) host(ctx context.Context, n groupName) error {
	undelivered, err := e.apply(ctx, n, &groupChange{host: true, needed: func(s *groupState) bool { return !s.isHosted() }})
	e.jobs.report(undelivered)
	return err
}

// leave tells the owner and the admins, and forgets the keys.
func (e *groupEditor) leave(ctx context.Context, n groupName) error {
	s := e.table.state(n)
	switch {
	case s == nil:
		return ErrNoGroupKey
	case s.hasEnded():
		return nil
	case e.table.owns(n):
		return e.dissolve(ctx, n)
	}
	flush, err := e.mail.announceLeaving(ctx, n, s)
	if err != nil {
		return err
	}
	defer flush()
	return e.table.update(ctx, n, func(s *groupState) (*groupState, error) { return s.ended(), nil })
}

// dissolve ends a group that the Client owns, if nobody else is in it.
func (e *groupEditor) dissolve(ctx context.Context, n groupName) error {
	unlock, err := e.table.session(n).lock(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	return e.table.update(ctx, n, func(s *groupState) (*groupState, error) {
		if len(s.Members) > 0 {
			return nil, errOwnerLeaves
		}
		return s.ended(), nil
	})
}

// addRosters gives a roster to the groups that the Client has made with an earlier release.
func (e *groupEditor) addRosters(ctx context.Context) {
	lacksRoster := func(s *groupState) bool {
		return !s.hasEnded() && s.Roster == nil && len(s.Members) <= roster.MaxMembers
	}
	names, _ := e.table.names()
	for _, n := range names {
		if e.table.owns(n) && lacksRoster(e.table.state(n)) {
			e.jobs.report(errors.Join(e.apply(ctx, n, &groupChange{needed: lacksRoster})))
		}
	}
}
