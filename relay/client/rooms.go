package client

import (
	"context"
	"iter"

	"github.com/sotto-relay/sotto/crypto"
)

// A Room is a room that the Client has joined, and rejoins after every reconnect. Its methods
// are safe for concurrent use.
type Room struct {
	stream
	name      string
	sealer    sealer // may be nil
	publisher *publisher
}

// JoinRoom joins a room and waits for the relay's confirmation. A room exists as long as it
// has members. Its name has at most 128 bytes and no control characters. The errors are those
// of [Client.Subscribe].
func (c *Client) JoinRoom(ctx context.Context, name string, options ...SubscribeOption) (*Room, error) {
	s, err := c.subscribe(ctx, roomKey(name), options)
	if err != nil {
		return nil, err
	}
	return &Room{stream: s, name: name, sealer: subscribeOptionsOf(options).sealer, publisher: c.publisher}, nil
}

// Name returns the name of the room.
func (r *Room) Name() string { return r.name }

// Members returns the current number of members, visible or not, including the Client.
func (r *Room) Members() int { return r.feed.Members() }

// Present returns the members that have made themselves visible (see [Client.SetVisible]), in
// ascending order and at most 1,000. While there is no connection, they are the last known ones.
func (r *Room) Present() []crypto.PublicKey { return r.feed.Present() }

// Presence returns an iterator over the visible members that join or leave, starting with those that
// were already there. A later call continues where the last one stopped. If several loops run at once,
// each change goes to one of them.
//
// The changes always add up to [Room.Present]. A short visit may go unreported if the room is large,
// the connection is slow or down, or hundreds of changes are unread. The final pair has an error, as
// with [Subscription.Messages].
func (r *Room) Presence(ctx context.Context) iter.Seq2[Presence, error] {
	return r.presences(ctx)
}

// Send signs data and sends it to all other members. It returns as [Client.Publish] does. The
// only valid option is [NoWait]. The data is sealed if the room was joined through [GroupTopics].
func (r *Room) Send(ctx context.Context, data []byte, options ...SendOption) (Receipt, error) {
	if err := r.feed.Err(); err != nil {
		return Receipt{}, err
	}
	o := sendOptionsOf(options)
	o.sealer = r.sealer
	return r.publisher.publish(ctx, roomKey(r.name), data, o)
}

// Messages returns an iterator over what other members send, like [Subscription.Messages].
func (r *Room) Messages(ctx context.Context) iter.Seq2[*Publication, error] {
	return r.publications(ctx)
}

// Leave ends the Room's iterators with ErrClosed. The Client leaves the room at the relay
// unless it has another Room with the same name. Leave may be called more than once.
func (r *Room) Leave() { r.close() }

// FindMatch waits for another client that is looking for a match in the same game, and returns
// its key. Clients are paired in order of arrival, but one that does not answer the relay's ping
// is passed over. The relay could name any key; only the peer's messages are authenticated. Game
// names follow the rules for room names.
//
// After a reconnect, the search continues at the end of the queue. It is cancelled when ctx is
// done; a peer that was matched at that very moment is not notified.
//
// It is an error to run two searches for one game at once. Other errors are a [*RefusedError],
// [ErrLegacySession], ctx.Err(), or the error of [Client.Err].
func (c *Client) FindMatch(ctx context.Context, game string) (crypto.PublicKey, error) {
	return c.subs.FindMatch(ctx, game)
}
