package client

import (
	"context"
	"iter"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client/internal/subscription"
)

// A Presence reports that a key has come online or gone offline or, in a room, that it has joined or
// left. It is the relay's unsigned word.
type Presence struct {
	Key    crypto.PublicKey
	Online bool
}

// SetVisible sets whether others at the same relay can see this identity: in [Room.Present], and with
// [Client.Watch] unless they are blocked. A Client is invisible unless Config.Visible is set. The
// setting is restored after every reconnect.
//
// The errors are those of [Client.Subscribe]. After an error, the Client is
// invisible from its next connection on.
func (c *Client) SetVisible(ctx context.Context, visible bool) error {
	return c.subs.SetVisible(ctx, visible)
}

// A Watch follows whether a key is online. It is restored after every reconnect, and keeps the last
// known state while there is no connection. Its methods are safe for concurrent use.
type Watch struct {
	stream
}

// Watch starts watching a key, and waits for the relay's first answer. The key counts as online only
// while it is connected to the same relay, has made itself visible, and has not blocked this
// identity. By default, a relay allows 1,000 watched keys per Client.
//
// The errors are those of [Client.Subscribe].
func (c *Client) Watch(ctx context.Context, key crypto.PublicKey) (*Watch, error) {
	s, err := c.subscribe(ctx, subscription.Key{Kind: subscription.Watch, Name: key.String()}, nil)
	if err != nil {
		return nil, err
	}
	return &Watch{s}, nil
}

// Online reports whether the key is online.
func (w *Watch) Online() bool { return len(w.feed.Present()) > 0 }

// Changes returns an iterator over the key's first state and each later change. It works like
// [Room.Presence].
func (w *Watch) Changes(ctx context.Context) iter.Seq2[Presence, error] {
	return w.presences(ctx)
}

// Close ends the Watch, and its iterators with ErrClosed. It may be called more than once.
func (w *Watch) Close() { w.close() }
