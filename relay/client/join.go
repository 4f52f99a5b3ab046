package client

import (
	"context"

	"github.com/sotto-relay/sotto/relay/client/internal/grouplinks"
	"github.com/sotto-relay/sotto/relay/client/internal/invite"
)

// The reasons for which a link's maker refuses a request.
var (
	ErrLinkUsedUp   = grouplinks.ErrUsedUp
	ErrLinkExpired  = grouplinks.ErrExpired
	ErrLinkRevoked  = grouplinks.ErrRevoked
	ErrJoinDeclined = grouplinks.ErrDeclined
	ErrGroupFull    = grouplinks.ErrFull
)

// Other errors of joining.
var (
	ErrLinkRelay    = grouplinks.ErrRelay
	ErrJoinCanceled = grouplinks.ErrCanceled
)

// A PendingJoin is the Client's request to join a group. Its methods are safe for concurrent use.
type PendingJoin struct {
	Link *Link
	Err  error // the refusal, if one had come when this value was returned

	group *Group
}

// JoinGroup asks the maker of a link to add the Client, which then accepts the group without Config.AcceptGroup.
// name tells the maker who asks, in at most 255 bytes. It waits for the relay, but not for the maker.
//
// The request is kept in Config.Store and repeated, in place of any earlier one for the group. A Client that is
// a member already sends nothing, and succeeds even if the link has ended; in a hosted group, that needs no Store.
// The error is ErrLinkRelay, ErrLinkExpired, or one of the Store or of sending.
func (c *Client) JoinGroup(ctx context.Context, link *Link, name string) (*PendingJoin, error) {
	l, err := invite.ParseLink(link.URL())
	if err != nil {
		return nil, err
	}
	j, err := c.groups.links.Join(ctx, l, name)
	if err != nil {
		return nil, err
	}
	return c.pendingJoin(j), nil
}

// PendingJoins returns the requests that wait, and those that were refused and have not been canceled.
func (c *Client) PendingJoins(ctx context.Context) (all []*PendingJoin, _ error) {
	joins, err := c.groups.links.Pending(ctx)
	for _, j := range joins {
		all = append(all, c.pendingJoin(j))
	}
	return all, err
}

func (c *Client) pendingJoin(j *invite.Join) *PendingJoin {
	return &PendingJoin{linkOf(&j.Link, invite.DemoPage(j.Link.Relay)), c.groups.links.Refusal(j), c.Group(j.Link.Owner, j.Link.Group)}
}

// Wait returns the group as soon as the Client has its key. Otherwise the error is ErrLinkUsedUp, ErrLinkExpired,
// ErrLinkRevoked, ErrJoinDeclined, ErrGroupFull, ErrJoinCanceled, or that of ctx or the Client. The request outlasts ctx.
//
// A secondary Client gets no answers, and polls the Store that it shares with the one that does.
func (p *PendingJoin) Wait(ctx context.Context) (*Group, error) {
	if err := p.group.parts.links.Wait(ctx, p.group.name); err != nil {
		return nil, err
	}
	return p.group, nil
}

// Cancel forgets the request, or its refusal. The maker is not told. If it still adds the Client, that is an
// invitation like any other.
func (p *PendingJoin) Cancel(ctx context.Context) error {
	return p.group.parts.links.Cancel(ctx, p.group.name)
}
