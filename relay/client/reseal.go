package client

import (
	"cmp"
	"container/list"
	"context"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
)

// An original is what it takes to seal a message again if its recipient has lost the key. It is
// immutable. It is never written to the Store, where the identity alone would open it.
type original struct {
	to       crypto.PublicKey
	id       [16]byte
	made     time.Time
	content  crypto.Content
	serial   uint64 // of the card that it was last sealed to; zero for the derived key
	resealed bool
}

// originals holds those of the latest messages that have left the outbox unread.
type originals struct {
	order list.List // of *original, oldest first
	byID  map[[16]byte]*list.Element
	bytes int
}

func (s *originals) add(o *original, limit load) {
	if s.byID == nil {
		s.byID = make(map[[16]byte]*list.Element)
	}
	s.byID[o.id] = s.order.PushBack(o)
	s.bytes += len(o.content.Data)
	for s.order.Len() > limit.messages || s.bytes > limit.bytes {
		s.remove(s.order.Front().Value.(*original).id)
	}
}

func (s *originals) get(id [16]byte) *original {
	if e := s.byID[id]; e != nil {
		return e.Value.(*original)
	}
	return nil
}

func (s *originals) remove(id [16]byte) bool {
	e := s.byID[id]
	if e != nil {
		delete(s.byID, id)
		s.bytes -= len(s.order.Remove(e).(*original).content.Data)
	}
	return e != nil
}

// reseal sends a message again under its id, sealed to a newer card.
func (c *Client) reseal(ctx context.Context, o *original, card *crypto.Card) error {
	again := *o
	again.serial, again.resealed = card.Serial(), true
	f := frame.Brep{Flags: frame.FlagReceipt | frame.FlagStore, ID: o.id, Sender: c.cfg.Identity.Public()}
	if err := c.sealer.SealToCard(&f, card, o.content); err != nil {
		return err
	}
	p := &pending{to: o.to, frame: f, made: o.made, original: &again, piece: o.content.Type == crypto.FilePart}
	if c.out.supersede(p) && p.number != 0 {
		if err := c.record(ctx, p); err != nil {
			c.cfg.Trace.StoreFailed(err) // it is sent all the same
		}
		c.out.recorded(p, nil)
	}
	return nil
}

// isResealed reports whether p replaces an unreadable copy. Only then is FlagStore part of its
// frame, so that the journal records it.
func (p *pending) isResealed() bool { return p.frame.Flags&frame.FlagStore != 0 }

// isResealedTo reports whether a pending message has been sealed again to a card.
func (o *outbox) isResealedTo(id [16]byte, card *crypto.Card) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	e := o.byID[id]
	if e == nil {
		return false
	}
	p := e.Value.(*pending)
	sealed, err := frame.DecodeSealed(p.frame.Payload)
	return p.isResealed() && err == nil && sealed.KeyID == card.KeyID()
}

// unconfirmed returns nil unless a resealed message has no receipt yet. The channel is closed when
// that may have changed.
func (o *outbox) unconfirmed(id [16]byte) <-chan struct{} {
	o.mu.Lock()
	defer o.mu.Unlock()
	if e := o.byID[id]; e != nil {
		if p := e.Value.(*pending); p.isResealed() && p.stage != kept {
			return o.changed()
		}
	}
	return nil
}

// originalOf returns the original of a message to a recipient, or nil.
func (o *outbox) originalOf(to crypto.PublicKey, id [16]byte) *original {
	o.mu.Lock()
	defer o.mu.Unlock()
	found := o.unread.get(id)
	if e := o.byID[id]; e != nil {
		found = e.Value.(*pending).original
	}
	if found == nil || found.to != to {
		return nil
	}
	return found
}

// forgetOriginal drops the original of a message that has left the outbox, and reports whether
// there was one.
func (o *outbox) forgetOriginal(to crypto.PublicKey, id [16]byte) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	found := o.unread.get(id)
	return found != nil && found.to == to && o.unread.remove(id)
}

// supersede queues p in place of the message with its id, unless that has ended meanwhile. It
// does not wait for room, since the message was already counted against a limit.
func (o *outbox) supersede(p *pending) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	switch e := o.byID[p.frame.ID]; {
	case o.closed != nil:
		return false
	case e != nil:
		old := e.Value.(*pending)
		p.first, p.until, p.awaited, p.told, p.best = cmp.Or(old.first, old), old.until, old.awaited, old.told, old.best
		o.remove(e)
	case o.unread.remove(p.frame.ID):
		p.until, p.told, p.best = Stored, true, Stored
	default:
		return false
	}
	o.admit(p)
	return true
}
