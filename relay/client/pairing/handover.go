package pairing

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/relay/client/channel"
)

// The first byte of each message that links a device (spec pairing.md, "Linking a device").
const (
	kindAccept   = 1 // The new device sends this when its user has agreed.
	kindIdentity = 2 // The old device sends this, followed by the text of an identity file.
	kindStored   = 3 // The new device sends this when it has stored the identity.
	kindDecline  = 4 // Either device may send this in place of its first message.
)

// handoverTimeout includes the time that the users take to answer.
const handoverTimeout = 10 * time.Minute

var errUnexpected = errors.New("pairing: the other device has sent an unexpected message")

// A handover carries the messages that link a device. It reads ahead, so that a user is not left with a question that the
// other side has made pointless.
type handover struct {
	ch       *channel.Channel
	messages chan []byte
}

// runHandover calls do with a context that ends when the peer declines or leaves, and then ends ch.
func runHandover(ctx context.Context, ch *channel.Channel, do func(context.Context, *handover) error) error {
	ctx, stop := context.WithTimeoutCause(ctx, handoverTimeout, channel.ErrTimeout)
	defer stop()
	ctx, cancel := context.WithCancelCause(ctx)
	h := &handover{ch: ch, messages: make(chan []byte, 1)} // the sides take turns
	var reading sync.WaitGroup
	reading.Go(func() { cancel(h.read(ctx)) })
	err := do(ctx, h)
	cancel(nil)
	reading.Wait()
	if err == nil || err == ErrDeclined || err == ErrPeerDeclined {
		_ = ch.Close() // it waits for our last message to arrive
	} else {
		ch.Abort()
	}
	return err
}

// read returns why no further message can be expected.
func (h *handover) read(ctx context.Context) error {
	for {
		message, err := h.ch.Receive(ctx)
		switch {
		case errors.Is(err, io.EOF):
			return channel.ErrPeerClosed
		case err != nil:
			return err
		case len(message) == 1 && message[0] == kindDecline:
			return ErrPeerDeclined
		}
		select {
		case h.messages <- message:
		default:
			return errUnexpected
		}
	}
}

// ask returns nil if the user agrees while the peer is still there.
func (h *handover) ask(ctx context.Context, confirm Confirm, q Question) error {
	agreed, err := confirm(ctx, q)
	switch {
	case ctx.Err() != nil:
		return context.Cause(ctx)
	case err != nil:
		return err
	case !agreed:
		_ = h.send(ctx, kindDecline, "") // if that fails, the peer sees the channel end
		return ErrDeclined
	}
	return nil
}

// send has queued nothing if it fails.
func (h *handover) send(ctx context.Context, kind byte, body string) error {
	err := h.ch.Send(ctx, append([]byte{kind}, body...))
	if err != nil {
		<-ctx.Done() // the channel has ended, and read finds out whether the peer declined before that
		return context.Cause(ctx)
	}
	return nil
}

// receive returns the body of the next message, which must be of this kind.
func (h *handover) receive(ctx context.Context, kind byte) (string, error) {
	var message []byte
	select {
	case message = <-h.messages:
	case <-ctx.Done():
		if len(h.messages) == 0 { // the peer closes the channel right after its last message
			return "", context.Cause(ctx)
		}
		message = <-h.messages
	}
	if len(message) == 0 || message[0] != kind || kind != kindIdentity && len(message) > 1 {
		return "", errUnexpected
	}
	return string(message[1:]), nil
}
