package client

import (
	"context"
	"crypto/rand"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
)

// isControl reports whether a content type is one in which a Client answers another's messages.
func isControl(t crypto.ContentType) bool { return t == crypto.FileControl || t == noticeType }

// A peer is the session at the other end of an exchange.
type peer struct {
	key       crypto.PublicKey
	secondary bool // it is reached by replies (spec native.md, "Secondary sessions")
}

func senderOf(f *frame.Brep) peer { return peer{f.Sender, f.FromSecondary()} }

func randomID() (id [16]byte) {
	_, _ = rand.Read(id[:]) // never fails
	return id
}

// sendControl queues a file control or a notice. It is sealed to the key derived from the
// recipient's identity, because the session that needs it may have no card keys.
func (c *Client) sendControl(ctx context.Context, to peer, id [16]byte, content crypto.Content) (*pending, error) {
	f := frame.Brep{Flags: frame.FlagReceipt, ID: id, Sender: c.cfg.Identity.Public()}
	if to.secondary {
		f.Flags |= frame.FlagsReply
	}
	if err := c.sealer.SealToIdentity(&f, to.key, content); err != nil {
		return nil, err
	}
	p := &pending{
		to: to.key, frame: f, made: time.Now(), until: Handed,
		awaited: true, piece: true, settled: make(chan struct{}),
	}
	if err := c.enqueue(ctx, p); err != nil {
		return nil, err
	}
	return p, nil
}

// awaitSent waits up to a second for the relay to have a control, since the program may exit
// next. p may be nil.
func (c *Client) awaitSent(p *pending) {
	if p == nil || !c.isOnline() {
		return
	}
	select {
	case <-p.settled:
	case <-time.After(time.Second):
	case <-c.life.Done():
	}
}
