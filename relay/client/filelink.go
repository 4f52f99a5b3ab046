package client

import (
	"context"
	"errors"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/relay/client/internal/transfer"
)

// A fileLink implements transfer.Link with a Client's outbox.
type fileLink struct{ c *Client }

var partStatus = [...]Status{transfer.Handed: Handed, transfer.Stored: Stored, transfer.Read: Read}

func (l fileLink) SendPart(ctx context.Context, to crypto.PublicKey, part crypto.Content, o transfer.PartOptions) (transfer.Sent, error) {
	l.c.awaitFirstLogin(ctx)
	p, err := l.c.prepare(ctx, to, Content{Content: part}, sendOptions{idPrefix: string(o.IDPrefix), until: partStatus[o.Until]})
	if err != nil {
		return nil, err
	}
	p.piece, p.storeFirst = true, o.StoreFirst
	return sentMessage{l.c, p}, l.c.enqueue(ctx, p)
}

func (l fileLink) SendControl(ctx context.Context, to transfer.Peer, control crypto.Content) (transfer.Sent, error) {
	p, err := l.c.sendControl(ctx, peer{to.Key, to.Secondary}, randomID(), control)
	return sentMessage{l.c, p}, err
}

func (l fileLink) SendDiscarded(to transfer.Peer, id [16]byte) {
	l.c.notices.discarded(peer{to.Key, to.Secondary}, id)
}

// A sentMessage implements transfer.Sent.
type sentMessage struct {
	c *Client
	p *pending
}

func (m sentMessage) Wait(ctx context.Context) (refusal frame.Code, err error) {
	r, err := m.c.await(ctx, m.p)
	if refused, ok := errors.AsType[*RefusedError](err); ok {
		return refused.Code, err
	}
	if err == nil && r.Status < m.p.until {
		err = ErrFileStalled
	}
	return 0, err
}

func (m sentMessage) Settled() <-chan struct{} { return m.p.settled }

func (m sentMessage) Flush() { m.c.awaitSent(m.p) }
