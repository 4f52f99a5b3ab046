package group

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
)

// This file finds the group that a command names. A name is kept on the shelf of the machine on which the user has joined the
// group, and as its alias at the relay, where the identity's other machines find it.

// titleWait is how long to look for the title of a group that is new here.
const titleWait = 5 * time.Second

// findAlias looks for Options.Group among the aliases, unless it is on the shelf.
func (s *session) findAlias(ctx context.Context) error {
	if s.Group == "" || s.record != nil {
		return nil
	}
	accepted, err := s.acceptedGroups(ctx)
	accepted = slices.DeleteFunc(accepted, func(a client.AcceptedGroup) bool { return !account.IsSameName(a.Alias, s.Group) })
	switch {
	case err != nil || len(accepted) == 0:
		return err
	case len(accepted) > 1:
		return errSameName(s.Group)
	}
	s.record, err = s.shelf.find(accepted[0].Group.String())
	if s.record == nil && err == nil {
		s.record, err = s.recordGroup(ctx, accepted[0].Group, accepted[0].Alias)
	}
	return err
}

// acceptedGroups returns the groups that the identity has on any machine, or none at an earlier relay.
func (s *session) acceptedGroups(ctx context.Context) ([]client.AcceptedGroup, error) {
	accepted, err := s.client.AcceptedGroups(ctx)
	s.lacksAliases = errors.Is(err, client.ErrNoRecords)
	if s.lacksAliases {
		return nil, nil
	}
	return accepted, err
}

// findGroup sets the session's group, after naming those that are new here if necessary.
func (s *session) findGroup(ctx context.Context) (err error) {
	if s.Group == "" {
		return nil
	}
	if s.record == nil && s.hasState() {
		if err = s.recordNewGroups(ctx); err == nil {
			s.record, err = s.shelf.find(s.Group)
		}
	}
	if owner, id, invalid := client.ParseGroupName(s.Group); s.record == nil && invalid == nil {
		if s.takesUnnamed || !s.hasState() || lacksKey(s.client.Group(owner, id)) {
			s.record = s.unnamed(owner, id)
		}
	}
	if s.record == nil {
		return cmp.Or(err, s.notFound())
	}
	s.group = s.client.Group(s.record.owner, s.record.id)
	if s.As != "" && s.As != s.record.As && s.record.Version != 0 {
		s.record, err = s.shelf.add(s.account, s.record.owner, s.record.id, naming{as: s.As})
	}
	return err
}

// unnamed returns a record that is not stored, for a group at the session's relay.
func (s *session) unnamed(owner crypto.PublicKey, id crypto.GroupID) *record {
	name := fullName(owner, id)
	return &record{Group: name, Name: name, As: s.As, Relay: s.account.Address, owner: owner, id: id}
}

func (o *Options) noGroup() error {
	return fmt.Errorf("you have no group %q; sotto group list shows yours, and sotto group create or join adds one", o.Group)
}

func (s *session) notFound() error {
	switch {
	case s.hasState():
		return s.noGroup()
	case s.lacksAliases:
		return fmt.Errorf("the relay at %s is too old to keep the names of your groups; upgrade it, "+
			"or give the group's OWNER/ID, which sotto group list --json shows where you have joined it", s.account.Address)
	}
	return fmt.Errorf("the relay at %s has no group of yours with the name %q; "+
		"run sotto group list where you have joined it, which shows its name and stores that at the relay", s.account.Address, s.Group)
}

// recordNewGroups names the groups that the identity has joined by an invitation, or has on another machine.
func (s *session) recordNewGroups(ctx context.Context) error {
	all, err := s.acceptedGroups(ctx)
	if err != nil {
		return err
	}
	for _, g := range s.client.Groups() {
		all = append(all, client.AcceptedGroup{Group: g})
	}
	// The user's own names come first, so that no title can take one of them.
	slices.SortStableFunc(all, func(a, b client.AcceptedGroup) int { return cmp.Compare(len(b.Alias), len(a.Alias)) })
	known, _ := s.shelf.all()
	for _, a := range all {
		if slices.ContainsFunc(known, func(r *record) bool { return r.Group == a.Group.String() }) || lacksKey(a.Group) {
			continue
		}
		if r, err := s.shelf.find(a.Group.String()); r != nil || err != nil {
			continue
		}
		if s.hasState() && errors.Is(a.Group.Err(), client.ErrNoGroupKey) { // the relay has not listed it
			continue
		}
		if _, err := s.recordGroup(ctx, a.Group, a.Alias); err != nil {
			return err
		}
	}
	return ctx.Err()
}

// recordGroup puts a group on the shelf, under its alias or else its title. It returns nil for one that has neither, because
// it is at another relay or has no chat.
func (s *session) recordGroup(ctx context.Context, g *client.Group, alias string) (*record, error) {
	s.account.Watchdog.Reset()
	brief, cancel := context.WithTimeout(ctx, titleWait)
	defer cancel()
	title, err := titleOf(brief, g)
	if err != nil && alias == "" {
		return nil, nil
	}
	return s.shelf.add(s.account, g.Owner(), g.ID(), naming{alias: alias, title: title})
}

// storeAliases gives the relay the names of the groups that have no alias yet. The next command repeats what fails.
func (s *session) storeAliases(ctx context.Context) {
	if !s.hasState() {
		return
	}
	accepted, _ := s.client.AcceptedGroups(ctx)
	for _, a := range accepted {
		if a.Alias != "" {
			continue
		}
		r, err := readRecord(s.shelf.path(a.Group.String(), ".json"))
		if err == nil && a.Group.SetAlias(ctx, r.Name) != nil {
			return
		}
	}
}
