package outbox

import (
	"cmp"
	"container/list"
	"context"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
)

// An Original holds what is needed to seal a message again if its recipient has lost the key. It is
// immutable. It is never written to the Store, where the identity alone would open it.
type Original struct {
	To       crypto.PublicKey
	ID       [16]byte
	Made     time.Time
	Deadline time.Time
	Content  crypto.Content
	Serial   uint64 // of the card that it was last sealed to; zero for the derived key
	Resealed bool
}

// originals holds the Original of each message that has recently left the outbox unread.
type originals struct {
	// order lists each *Original, oldest first.
	order list.List
	byID  map[[16]byte]*list.Element
	bytes int
}

func (s *originals) add(o *Original, limit Load) {
	if s.byID == nil {
		s.byID = make(map[[16]byte]*list.Element)
	}
	if s.byID[o.ID] != nil { // o is a repeat, and the first content wins
		return
	}
	s.byID[o.ID] = s.order.PushBack(o)
	s.bytes += len(o.Content.Data)
	for s.order.Len() > limit.Messages || s.bytes > limit.Bytes {
		s.remove(s.order.Front().Value.(*Original).ID)
	}
}

func (s *originals) get(id [16]byte) *Original {
	if e := s.byID[id]; e != nil {
		return e.Value.(*Original)
	}
	return nil
}

func (s *originals) remove(id [16]byte) bool {
	e := s.byID[id]
	if e != nil {
		delete(s.byID, id)
		s.bytes -= len(s.order.Remove(e).(*Original).Content.Data)
	}
	return e != nil
}

// IsResealedTo reports whether a message is pending and has been sealed again to the given card, or has recently been read.
func (o *Outbox) IsResealedTo(to crypto.PublicKey, id [16]byte, card *crypto.Card) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	m := o.find(id)
	if m == nil {
		failure, known := o.outcomes.Get(letterID{to, id}, time.Now())
		return known && failure == nil
	}
	sealed, err := frame.DecodeSealed(m.Frame.Payload)
	return m.isResealed() && err == nil && sealed.KeyID == card.KeyID()
}

// Unconfirmed returns a channel if a resealed message has no receipt yet and may still be lost, and otherwise nil. The
// channel is closed when the message's state changes.
func (o *Outbox) Unconfirmed(id [16]byte) <-chan struct{} {
	o.mu.Lock()
	defer o.mu.Unlock()
	m := o.find(id)
	if m == nil || !m.isResealed() || m.stage == kept || m.stage == held && m.number != 0 {
		return nil
	}
	return m.changed.Next()
}

// OriginalOf returns the original of a message to a recipient, or nil.
func (o *Outbox) OriginalOf(to crypto.PublicKey, id [16]byte) *Original {
	o.mu.Lock()
	defer o.mu.Unlock()
	found := o.unread.get(id)
	if m := o.find(id); m != nil {
		found = m.Original
	}
	if found == nil || found.To != to {
		return nil
	}
	return found
}

// ForgetOriginal drops the original of a message that has left the outbox, and reports whether
// there was one.
func (o *Outbox) ForgetOriginal(to crypto.PublicKey, id [16]byte) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	found := o.unread.get(id)
	return found != nil && found.To == to && o.unread.remove(id)
}

// Replace queues m in place of the message with its ID, unless that has ended meanwhile. It does
// not wait for room, since the message was already counted against a limit. If writing to the
// journal fails, Replace returns the error, but m is still sent.
func (o *Outbox) Replace(ctx context.Context, m *Message) (err error) {
	if o.swap(m) && m.number != 0 {
		err = o.record(ctx, m)
		o.recorded(m, nil)
	}
	return err
}

func (o *Outbox) swap(m *Message) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	m.outcome = newOutcome()
	switch old := o.find(m.Frame.ID); {
	case o.life.Err() != nil:
		return false
	case old != nil:
		m.first = cmp.Or(old.first, old)
		m.Until = old.Until
		m.Awaited = old.Awaited
		m.MemoryOnly = old.MemoryOnly
		m.reported = old.reported
		m.best = old.best
		m.followsOwnCopy = old.stage == inFlight || old.followsOwnCopy
		// The new copy takes over the item in the queue, so that Flush goes on waiting.
		m.item, old.item = old.item, m.item
		// The old copy has reached its recipient, so its trial is over.
		old.onTrial = false
		o.remove(old)
	case o.unread.remove(m.Frame.ID):
		m.Until = Stored
		m.reported = true
		m.best = Stored
	default:
		return false
	}
	m.transmissions = 1
	o.admit(m)
	return true
}
