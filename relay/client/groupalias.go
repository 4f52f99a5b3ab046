package client

import (
	"context"
	"fmt"
	"unicode/utf8"

	"github.com/sotto-relay/sotto/relay/client/internal/groupdriver"
)

// ErrAliasTaken means that another of the identity's groups has the alias.
var ErrAliasTaken = groupdriver.ErrAliasTaken

// An AcceptedGroup is a hosted group that one of the identity's devices has made or joined.
type AcceptedGroup struct {
	Group *Group

	// Alias is the name that the user has given it, or empty. Unlike a title, no other member can choose it.
	Alias string
}

// AcceptedGroups returns the hosted groups that the identity has on any of its devices, ordered by owner and ID. The
// Client need not have fetched them yet; opening a log does that. It waits for a connection, and fails with
// [ErrNoRecords] if the session has no records.
func (c *Client) AcceptedGroups(ctx context.Context) ([]AcceptedGroup, error) {
	listed, err := c.groups.driver.Accepted.List(ctx)
	var all []AcceptedGroup
	for _, g := range listed {
		all = append(all, AcceptedGroup{c.Group(g.Owner, g.ID), g.Alias})
	}
	return all, err
}

// SetAlias gives a hosted group a name of up to 255 bytes, which only the identity's own devices see, in
// [Client.AcceptedGroups]. An empty one removes the alias. It returns when the relay has stored the change. The
// errors are [ErrAliasTaken], [ErrNoGroupKey] for a group that the identity has not joined, and those of
// [Client.UpdateRecord].
func (g *Group) SetAlias(ctx context.Context, alias string) error {
	if len(alias) > groupdriver.MaxAlias || !utf8.ValidString(alias) {
		return fmt.Errorf("client: an alias must be valid UTF-8 of at most %d bytes", groupdriver.MaxAlias)
	}
	return g.parts.driver.Accepted.SetAlias(ctx, g.name, alias)
}
