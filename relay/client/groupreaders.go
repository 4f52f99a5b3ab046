package client

import (
	"context"
	"fmt"

	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay/client/internal/exchange"
)

// NewReadOnlyGroup is like [Client.NewGroup], but only the owner and the admins can write to the group's logs, such as its
// chat and documents. The other members are readers, whose writes fail with [ErrReadOnly]. [Group.SetAdmins] gives and
// takes the right to write. Readers can still publish in the group's topics and rooms. A group cannot change its kind.
//
// It waits for a connection, because the relay has to enforce the rule. If the relay keeps no logs, the error
// matches [errors.ErrUnsupported].
func (c *Client) NewReadOnlyGroup(ctx context.Context) (*Group, error) {
	conn, err := c.connections.Await(ctx)
	if err != nil {
		return nil, fmt.Errorf("client: creating a read-only group needs a connection to the relay: %w", err)
	}
	if !conn.Supported {
		return nil, conn.Explain(logs.Feature, exchange.ErrUnsupported)
	}
	return c.newGroup(ctx, roster.WithReaders(randomID()))
}

// ReadOnly reports whether only the owner and the admins can write in the group; see [Client.NewReadOnlyGroup].
// The result is the same for all members, and never changes.
func (g *Group) ReadOnly() bool { return roster.HasReaders(g.name.ID) }

// CanWrite reports whether the Client has the right to write to the group's logs: it is a member, and in a read-only group
// also the owner or an admin. It does not ask the relay. The channel of [Group.Epoch] is closed when the result changes.
func (g *Group) CanWrite() bool { return g.parts.table.CanWrite(g.name) }

// ReadOnly reports whether the link is to a read-only group, so that whoever joins by it becomes a reader.
func (l *Link) ReadOnly() bool { return roster.HasReaders(l.Group) }
