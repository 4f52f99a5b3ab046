package client

import (
	"context"
	"errors"
	"iter"
	"math"
)

// A Subscription receives the publications to topics that match a filter. It is restored after
// every reconnect. Its methods are safe for concurrent use.
type Subscription struct {
	stream
}

// A SubscribeOption configures a Subscription or Room.
type SubscribeOption func(*subscribeOptions)

type subscribeOptions struct {
	buffer int
	sealer sealer // may be nil
}

// Buffer limits the number of publications buffered for the application; the minimum is 2.
// With or without it, the buffer holds at most 16 MiB, counting data, topic and 256 bytes per
// publication. On overflow, the oldest are replaced by a gap. With a limit below 4,096, the
// Client never asks for more than the relay's publication rate; see [Client.Publish].
func Buffer(publications int) SubscribeOption {
	return func(o *subscribeOptions) { o.buffer = max(publications, 2) }
}

func subscribeOptionsOf(options []SubscribeOption) subscribeOptions {
	o := subscribeOptions{buffer: math.MaxInt}
	for _, set := range options {
		set(&o)
	}
	return o
}

// Subscribe subscribes to the topics that match a filter. A filter consists of levels
// separated by slashes, where + matches any one level and a final # any number of levels.
// Subscribe waits for a connection and for the relay's confirmation. [Subscription.Messages]
// then yields each topic's retained value, if any, before its live publications.
//
// A publication is delivered once to each matching Subscription. Retained values are delivered again after a
// reconnect. If a slow subscriber has lost a retained value, it gets the value after the gap, once it has caught up.
//
// The error is a [*RefusedError], for example for an invalid filter or too many subscriptions,
// [ErrLegacySession], ctx.Err(), or the error of [Client.Err].
func (c *Client) Subscribe(ctx context.Context, filter string, options ...SubscribeOption) (*Subscription, error) {
	s, err := c.subscribe(ctx, topicKey(filter), options)
	if err != nil {
		return nil, err
	}
	return &Subscription{s}, nil
}

// Messages returns an iterator over publications and gaps, in the order in which the relay
// sent them. A later call continues where the last one stopped. If several loops run at once,
// each publication goes to one of them.
//
// Publications are not stored for offline or slow subscribers. A [Publication] with Gap set marks where some may be missing.
// After a lost connection, the gap appears when the subscription has been restored, before the retained and new publications.
// If the relay has dropped publications, the gap can follow newer publications that were already queued at the relay.
//
// The final pair has a nil publication and an error: ctx.Err(), ErrClosed after Close, the
// error of [Client.Err], or a [*RefusedError] if the relay refused to restore the
// subscription.
func (s *Subscription) Messages(ctx context.Context) iter.Seq2[*Publication, error] {
	return s.publications(ctx)
}

// Close unsubscribes and ends the Subscription's iterators with ErrClosed. It may be called
// more than once.
func (s *Subscription) Close() { s.close() }

// Retain makes the relay store the publication for later subscribers, replacing the topic's
// previous retained value. Empty data clears the value. It is valid only for Publish.
func Retain() SendOption { return func(o *sendOptions) { o.retain = true } }

var (
	errPublishOption = errors.New("client: a publication accepts only the options NoWait and, for a topic, Retain")
	errRetainLetter  = errors.New("client: Retain can be used only with Publish")
)

// Publish signs data and publishes it to the current subscribers of a topic, including the
// Client itself if it is one. It returns the relay's receipt, which is [Handed] even if there
// are no subscribers, or a [*RefusedError]. The valid options are [Retain] and [NoWait]. To encrypt
// data, use [Group.Topics].
//
// Publish waits for the relay's rate: by default 10,000 a second while there are few subscribers
// and all of them keep up, and otherwise at least 200. The higher rates need [NoWait].
//
// Relays can replay or withhold a publication, and can read it unless it is sealed for a
// group.
//
// Publications are queued and resent like the messages of [Client.Send], and in order with them, but are never written to
// Config.Store. The relay drops duplicates. If it has restarted, or the resend comes more than 10 minutes later, a
// publication may arrive twice. With [Retain], it arrives twice only if the topic's value has changed 16 times since it
// was first published. After a temporary failure (see Config.RetryTimeout), only the order within each topic is kept.
func (c *Client) Publish(ctx context.Context, topic string, data []byte, options ...SendOption) (Receipt, error) {
	return c.publisher.publish(ctx, topicKey(topic), data, sendOptionsOf(options))
}
