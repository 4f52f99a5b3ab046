package client

import (
	"context"
	"errors"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/relay/client/internal/outbox"
	"github.com/sotto-relay/sotto/relay/client/internal/transfer"
)

// A fileCourier implements transfer.Courier with a sender.
type fileCourier struct{ s *sender }

var partStatus = [...]Status{transfer.Handed: Handed, transfer.Stored: Stored, transfer.Read: Read}

func (c fileCourier) SendPart(ctx context.Context, to crypto.PublicKey, part crypto.Content, o transfer.PartOptions) (
	transfer.Sent, error,
) {
	options := sendOptions{idPrefix: string(o.IDPrefix), until: partStatus[o.Until], quiet: o.Quiet}
	m, err := c.s.prepare(ctx, to, Content{Content: part}, options)
	if o.After != nil {
		<-o.After // This wait needs no ctx, since the previous call returns when ctx is done.
	}
	if err != nil {
		return nil, err
	}
	m.Transient, m.StoreFirst = true, o.StoreFirst
	return sentMessage{c.s, m}, c.s.out.Enqueue(ctx, m)
}

func (c fileCourier) SendControl(ctx context.Context, to transfer.Peer, control crypto.Content) (transfer.Sent, error) {
	m, err := c.s.sendControl(ctx, to, randomID(), control)
	return sentMessage{c.s, m}, err
}

func (c fileCourier) SendDiscarded(to transfer.Peer, id [16]byte) {
	_, _ = c.s.sendNotice(to, notice{id: id})
}

func (c fileCourier) IsLegacyRecipient(err error) bool { return errors.Is(err, ErrLegacyRecipient) }

// A sentMessage implements transfer.Sent.
type sentMessage struct {
	s   *sender
	msg *outbox.Message
}

func (m sentMessage) Wait(ctx context.Context) (refusal frame.Code, err error) {
	r, err := m.s.out.Await(ctx, m.msg)
	if refused, ok := errors.AsType[*RefusedError](err); ok {
		return refused.Code, err
	}
	if err == nil && r.Status < m.msg.Until {
		err = ErrFileStalled
	}
	return 0, err
}

func (m sentMessage) Settled() <-chan struct{} { return m.msg.Settled() }

func (m sentMessage) Flush() { m.s.flush(m.Settled()) }
