package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/sotto-relay/sotto/relay/client/internal/invite"
)

// The reasons for which a link's maker refuses a request.
var (
	ErrLinkUsedUp   = errors.New("client: the invitation link has been used up; ask for a new one")
	ErrLinkExpired  = errors.New("client: the invitation link has expired; ask for a new one")
	ErrLinkRevoked  = errors.New("client: the invitation link was revoked, or has ended because a member was removed or its maker is no admin any more; ask for a new one")
	ErrJoinDeclined = errors.New("client: the request to join was declined")
	ErrGroupFull    = errors.New("client: the group is full; an admin must remove a member first")
)

// Other errors of joining.
var (
	ErrLinkRelay    = errors.New("client: the invitation link is for another relay; connect to the one that it names")
	ErrJoinCanceled = errors.New("client: the request to join was canceled")
)

var refusals = map[invite.Verdict]error{
	invite.UsedUp: ErrLinkUsedUp, invite.Expired: ErrLinkExpired, invite.Revoked: ErrLinkRevoked,
	invite.Declined: ErrJoinDeclined, invite.Full: ErrGroupFull,
}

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
// a member already sends nothing. The error is ErrLinkRelay, ErrLinkExpired, or one of the Store or of sending.
func (c *Client) JoinGroup(ctx context.Context, link *Link, name string) (*PendingJoin, error) {
	l, err := invite.ParseLink(link.URL())
	if err != nil {
		return nil, err
	} else if !invite.IsName(name) {
		return nil, errLinkName
	}
	conn, err := c.links.Link(ctx)
	if err != nil {
		return nil, err
	}
	j := &invite.Join{Link: *l, Name: name, Nonce: randomNonce(), Made: c.groups.driver.clock.now()}
	p := c.pendingJoin(j)
	if conn.Relay != l.RelayKey {
		err = fmt.Errorf("%w, whose key is %v", ErrLinkRelay, l.RelayKey)
	} else if c.groups.table.get(p.group.name).IsJoined() { // unless it was removed while it was away
		_, err = c.groups.desk.compare(ctx, p.group.name)
	}
	switch {
	case err != nil:
		return nil, err
	case c.groups.table.get(p.group.name).IsJoined():
		return p, nil
	case j.Made.After(l.Expiry()):
		return nil, ErrLinkExpired
	}
	if s := c.groups.table.get(p.group.name).State; s != nil {
		j.Left = s.Ended
	}
	if err := c.groups.joins.begin(ctx, j); err != nil {
		return nil, err
	}
	return p, nil
}

// PendingJoins returns the requests that wait, and those that were refused and have not been canceled.
func (c *Client) PendingJoins(ctx context.Context) (all []*PendingJoin, _ error) {
	joins, err := c.groups.joins.stored.Joins(ctx)
	for _, j := range joins {
		if p := c.pendingJoin(j); !c.groups.table.get(p.group.name).HasKey() {
			all = append(all, p)
		}
	}
	return all, err
}

func (c *Client) pendingJoin(j *invite.Join) *PendingJoin {
	return &PendingJoin{linkOf(&j.Link, invite.DemoPage(j.Link.Relay)), c.groups.joins.refusal(j), c.Group(j.Link.Owner, j.Link.Group)}
}

// Wait returns the group as soon as the Client has its key. Otherwise the error is ErrLinkUsedUp, ErrLinkExpired,
// ErrLinkRevoked, ErrJoinDeclined, ErrGroupFull, ErrJoinCanceled, or that of ctx or the Client. The request outlasts ctx.
//
// A secondary Client gets no answers, and polls the Store that it shares with the one that does.
func (p *PendingJoin) Wait(ctx context.Context) (*Group, error) {
	g, joins, life := p.group, p.group.parts.joins, p.group.client.life
	for {
		answered := joins.watch()
		j, err := joins.stored.Join(ctx, g.Owner(), g.ID())
		if j == nil && err == nil && g.client.cfg.Secondary && !g.parts.table.get(g.name).IsJoined() { // another process may have joined
			_, err = g.parts.desk.compare(ctx, g.name)
		}
		v, changed := g.parts.table.watch(g.name)
		switch {
		case v.HasKey():
			return g, nil
		case err != nil:
			return nil, err
		case v.IsJoined():
		case j == nil:
			return nil, ErrJoinCanceled
		case joins.refusal(j) != nil:
			return nil, joins.refusal(j)
		}
		var poll <-chan time.Time
		if g.client.cfg.Secondary {
			poll = time.After(time.Second)
		}
		select {
		case <-answered:
		case <-changed:
		case <-poll:
		case <-ctx.Done():
			return nil, ctx.Err()
		case <-life.Done():
			return nil, cmp.Or(life.reason(), ErrClosed)
		}
	}
}

// Cancel forgets the request, or its refusal. The maker is not told. If it still adds the Client, that is an
// invitation like any other.
func (p *PendingJoin) Cancel(ctx context.Context) error {
	joins := p.group.parts.joins
	return joins.change(ctx, func() error { return joins.stored.DeleteJoin(ctx, p.group.Owner(), p.group.ID()) })
}
