package client

import (
	"context"
	"fmt"
	"slices"

	"github.com/sotto-relay/sotto/crypto"
)

// A MovedError reports that the owner has moved a group to another relay, and has signed both fields. To follow, connect
// to URL with RelayKey pinned, and without the former relay's token. It matches [ErrGroupElsewhere].
type MovedError struct {
	URL      string // up to 512 printable ASCII characters
	RelayKey crypto.PublicKey
}

func (e *MovedError) Error() string {
	return fmt.Sprintf("client: the group has moved to %s; connect to that relay", e.URL)
}

// Unwrap returns [ErrGroupElsewhere].
func (e *MovedError) Unwrap() error { return ErrGroupElsewhere }

// AnnounceMove tells the group's former relay that the group is now at url. Call it after [Group.Move], on the same
// handle. former is a Client of the owner at the former relay, best with Config.Secondary and no Store.
// That relay and all members on its
// roster see url, so it must contain no token.
//
// From then on, appends, snapshots and changes fail there with a [*MovedError], and readers get one after the last
// entry. Only authors and the owner can still delete entries there. Moving the group back ends this.
//
// If members were removed at the former relay and the move missed their removal, AnnounceMove then removes them at the new
// relay too. It returns the members that it has removed, even with an error. It can be called again, also to correct the URL.
//
// Those who have joined at the new relay are spared only if Move was called with this Config.Store, or on this Client.
func (g *Group) AnnounceMove(ctx context.Context, former *Client, url string) (removed []crypto.PublicKey, err error) {
	removed, err = g.parts.driver.AnnounceMove(ctx, g.name, former.groups.driver, url)
	if len(removed) == 0 {
		return nil, err
	}
	if failed := g.Remove(ctx, removed...); failed != nil {
		removed = slices.DeleteFunc(removed, g.parts.table.Get(g.name).Has)
		return removed, fmt.Errorf("client: repeating the removals of the former relay: %w", failed)
	}
	return removed, err
}
