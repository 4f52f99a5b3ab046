package client

import (
	"context"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/relay/client/internal/request"
)

// Block makes the relay refuse messages from key to this identity with frame.CodeDenied, until
// Unblock is called. Topics and rooms are not affected. It also closes direct paths to key: this Client's at
// once, and those of other processes of the identity within seconds.
//
// Block, Unblock, Reserve, Unreserve, Erase and Capabilities wait and fail as
// [Client.Subscribe] does.
func (c *Client) Block(ctx context.Context, key crypto.PublicKey) error {
	c.channels.Blocks.Announce(key) // Direct paths close even if the relay cannot be reached.
	_, err := c.requests.Do(ctx, request.Body("block", "key", key.String()))
	return err
}

// Unblock undoes Block. It is not an error if the key was not blocked.
func (c *Client) Unblock(ctx context.Context, key crypto.PublicKey) error {
	_, err := c.requests.Do(ctx, request.Body("unblock", "key", key.String()))
	return err
}

// Reserve names a contact for whom the relay keeps room in this identity's inbox, however much
// strangers send. Each of up to 256 contacts has a sender's usual quota, and together they have the
// size of a whole inbox. It lasts until Unreserve is called. The relay learns the list.
func (c *Client) Reserve(ctx context.Context, contact crypto.PublicKey) error {
	_, err := c.requests.Do(ctx, request.Body("reserve", "key", contact.String()))
	return err
}

// Unreserve undoes Reserve. It is not an error if no room was reserved for the key.
func (c *Client) Unreserve(ctx context.Context, contact crypto.PublicKey) error {
	_, err := c.requests.Do(ctx, request.Body("unreserve", "key", contact.String()))
	return err
}

// Erase makes the relay delete this identity's inbox, card, retained values, blocks, contacts and records. It
// is meant for leaving a relay. Contacts find no card until the Client publishes one again, as
// it does at each login. A device that has copies of the records restores them likewise.
func (c *Client) Erase(ctx context.Context) error {
	_, err := c.requests.Do(ctx, []byte(`{"t":"erase"}`))
	return err
}

// Capabilities returns the limits, features and load that the relay reports. The limits InboxSeconds, LogSeconds and
// FileSeconds say how long it keeps waiting letters, the entries of logs, and stored files.
func (c *Client) Capabilities(ctx context.Context) (*frame.Capabilities, error) {
	return c.requests.Capabilities(ctx)
}
