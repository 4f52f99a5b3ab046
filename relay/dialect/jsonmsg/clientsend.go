package jsonmsg

import (
	"context"
	"errors"
	"fmt"
	"time"
	"unicode/utf8"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
)

// Send encrypts data and sends it to the address to. id is optional, and is repeated in the
// [Queued], [RelayError] and [Ack] events for this message. The relay does not confirm a live
// delivery.
//
// If the recipient's key is unknown, Send announces the Client's key until the recipient
// replies, at intervals that double from 10 s to an hour, since each announcement takes a place
// in the recipient's inbox. If ctx ends first, the error wraps ErrNoKey.
//
// Send returns once the message has been written to the connection. If ctx ends before that,
// the message may or may not have been sent.
func (c *Client) Send(ctx context.Context, to, id string, data []byte) error {
	if !frame.IsName(to, frame.MaxName) {
		return ErrInvalidAddr
	}
	key, err := c.keyOf(ctx, to)
	if err != nil {
		return err
	}
	nonce, ct, err := c.peers.seal(to, key, data)
	if err != nil {
		return err
	}
	fields := []string{"to", to, "pub", c.Key().String(), "nonce", nonce, "ct", ct}
	if id != "" {
		fields = append(fields, "id", id)
	}
	return c.post(ctx, encode("send", fields...))
}

// Announce sends the Client's public key to an address, in a message with an empty ct. A
// receiving Client replies with its own key, which is reported as a [PeerKey] event if it is
// new.
func (c *Client) Announce(ctx context.Context, to string) error {
	c.peers.asks(to)
	return c.post(ctx, c.announcement(to))
}

func (c *Client) announcement(to string) []byte {
	return encode("send", "to", to, "pub", c.Key().String(), "nonce", "", "ct", "")
}

// keyOf returns the key of an address, and waits for it.
func (c *Client) keyOf(ctx context.Context, to string) (crypto.X25519Key, error) {
	stalled := c.in.stalled()
	for wait := askAgain; ; wait = min(2*wait, time.Hour) {
		changed := c.peers.changes()
		key, known, err := c.peers.lookup(to)
		if known || err != nil {
			return key, err
		}
		if err := c.Announce(ctx, to); err != nil {
			return key, withoutKey(err)
		}
		if err := c.awaitKey(ctx, to, wait, changed, stalled); err != nil {
			return key, err
		}
	}
}

// awaitKey returns when the key of an address is known, or it is time to ask again.
func (c *Client) awaitKey(ctx context.Context, to string, wait time.Duration, changed, stalled <-chan struct{}) error {
	again := time.NewTimer(wait)
	defer again.Stop()
	for {
		select {
		case <-changed:
			changed = c.peers.changes()
			if _, known, err := c.peers.lookup(to); known || err != nil {
				return err
			}
		case <-again.C:
			return nil
		case <-stalled:
			return withoutKey(ErrUntaken)
		case <-c.life.Done():
			return c.Err()
		case <-ctx.Done():
			return withoutKey(ctx.Err())
		}
	}
}

// withoutKey returns the error for what ended while the key was not known.
func withoutKey(err error) error { return fmt.Errorf("%w: %w", ErrNoKey, err) }

// Ack acknowledges m to its sender. It fails if m has no ID. Acknowledgements are not
// encrypted.
func (c *Client) Ack(ctx context.Context, m *Message) error {
	if m.ID == "" {
		return errors.New("json: a message without an ID cannot be acknowledged")
	}
	return c.post(ctx, encode("ack", "to", m.From, "id", m.ID))
}

// SendRoom sends ct to all other members of a room that the Client has joined. It does not
// encrypt ct; see [SharedKey].
func (c *Client) SendRoom(ctx context.Context, room, ct string) error {
	return c.post(ctx, encode("room_send", "room", room, "ct", ct))
}

// Publish sends ct to all subscribers of topic, including this Client if it is one. It does not
// encrypt ct; see [SharedKey]. If retain is true, ct replaces the topic's retained value, which
// later subscribers receive; an empty ct deletes that value.
func (c *Client) Publish(ctx context.Context, topic, ct string, retain bool) error {
	msg := encode("publish", "topic", topic, "ct", ct)
	if retain {
		msg = withTrue(msg, "retain")
	}
	return c.post(ctx, msg)
}

// post sends a message and waits until it is written.
func (c *Client) post(ctx context.Context, msg []byte) error {
	done := make(chan error, 1)
	o := &outgoing{msg, func(err error) { done <- err }}
	if err := c.push(o); err != nil {
		return err
	}
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		c.out.drop(o)
		return ctx.Err()
	}
}

// push queues a message, if it is text.
func (c *Client) push(o *outgoing) error {
	if !utf8.Valid(o.msg) {
		return ErrText
	}
	c.out.push(o)
	return nil
}
