package client

import (
	"context"
	"errors"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/relay/client/internal/outbox"
	"github.com/sotto-relay/sotto/relay/client/internal/transfer"
)

// A fileLink implements transfer.Link with a sender.
type fileLink struct{ s *sender }

var partStatus = [...]Status{transfer.Handed: Handed, transfer.Stored: Stored, transfer.Read: Read}

func (l fileLink) SendPart(ctx context.Context, to crypto.PublicKey, part crypto.Content, o transfer.PartOptions) (transfer.Sent, error) {
	m, err := l.s.prepare(ctx, to, Content{Content: part}, sendOptions{idPrefix: string(o.IDPrefix), until: partStatus[o.Until], quiet: o.Quiet})
	if o.After != nil {
		<-o.After // the call before this one returns when ctx is done
	}
	if err != nil {
		return nil, err
	}
	m.Transient, m.StoreFirst = true, o.StoreFirst
	return sentMessage{l.s, m}, l.s.out.Enqueue(ctx, m)
}

func (l fileLink) SendControl(ctx context.Context, to transfer.Peer, control crypto.Content) (transfer.Sent, error) {
	m, err := l.s.sendControl(ctx, to, randomID(), control)
	return sentMessage{l.s, m}, err
}

func (l fileLink) SendDiscarded(to transfer.Peer, id [16]byte) {
	_, _ = l.s.sendNotice(to, notice{id: id})
}

func (l fileLink) IsLegacyRecipient(err error) bool { return errors.Is(err, ErrLegacyRecipient) }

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
