package client

import (
	"context"
	"slices"
)

// GroupTopics publishes and subscribes within a [Group]. Its methods are those of the Client, but always seal
// for the group and drop what is not sealed for it, so no forgotten option can publish in the clear.
//
// If the Client does not know the group, as after a start without a Store, they first ask the relay for it. Like opening
// a log, that joins a hosted group which lists the Client, without Config.AcceptGroup. During an outage, a publication with
// [NoWait] waits for the group for up to Config.RetryTimeout, and then fails with [ErrTemporary].
//
// It needs no closing, and its methods are safe for concurrent use.
type GroupTopics struct {
	group *Group
	names Names
}

// Topics returns the group's topics and rooms. n selects how much of a topic's name is hidden from relays;
// members hear one another only if they choose the same.
func (g *Group) Topics(n Names) *GroupTopics { return &GroupTopics{g, n} }

// Publish is like [Client.Publish], but seals the data. If the Client lacks the group's key, it publishes nothing
// and returns an error that wraps [ErrNoGroupKey]. Empty data is not sealed, because the relay has to recognize
// it to clear a retained value.
//
// After a login or the relay's notice of a removal, it first waits until the Client has the current roster. Only with
// [NoWait] while offline does it seal under a key that may be outdated.
func (t *GroupTopics) Publish(ctx context.Context, topic string, data []byte, options ...SendOption) (Receipt, error) {
	return t.group.client.Publish(ctx, topic, data, append(slices.Clip(options), t.group.writing(t.names))...)
}

// Subscribe is like [Client.Subscribe], but decrypts the publications that are sealed for the group, and drops
// all others. One that arrives before its key waits for it, with a gap if that takes over 10 s. The subscription
// ends with [ErrRemoved] when the membership does.
//
// Empty publications, which clear retained values, are not sealed. They are accepted from members, or from
// anybody if the Client does not know the members (see [Group.Members]).
func (t *GroupTopics) Subscribe(ctx context.Context, filter string, options ...SubscribeOption) (*Subscription, error) {
	return t.group.client.Subscribe(ctx, filter, t.reading(options)...)
}

// JoinRoom is like [Client.JoinRoom], but the room receives as described at [GroupTopics.Subscribe], and
// [Room.Send] always seals for this group. The names of rooms are never hidden.
func (t *GroupTopics) JoinRoom(ctx context.Context, name string, options ...SubscribeOption) (*Room, error) {
	return t.group.client.JoinRoom(ctx, name, t.reading(options)...)
}

func (t *GroupTopics) reading(options []SubscribeOption) []SubscribeOption {
	return append(slices.Clip(options), t.group.reading(t.names))
}
