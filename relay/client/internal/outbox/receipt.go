package outbox

import (
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
)

// Confirm records a receipt.
func (o *Outbox) Confirm(id [16]byte, s Status) {
	o.update(func() {
		if m := o.find(id); m != nil {
			o.confirm(m, s)
		} else {
			o.confirmAbandoned(id, s)
		}
	})
}

func (o *Outbox) confirm(m *Message, s Status) {
	l := m.lane
	if l.key.class == letters && m.best == Queued && (s == Handed || s == Stored) {
		l.backlog.add(transmissionOf(m), s, o.quota)
	}
	if s == Read && (m.Keyed || m.isResealed()) {
		o.noteOutcome(letterID{m.To, m.Frame.ID}, nil)
	}
	m.best = max(m.best, s)
	m.safe = m.safe || s == Read || s == Stored && o.durable
	m.onTrial = false
	m.quietAt = time.Time{}
	m.changed.Fire()
	o.cfg.Queue.Done(m.item, nil)

	if m.stage == inFlight {
		o.share.confirmed(m.Frame.Size(), o.inFlight.Bytes, time.Since(m.sentAt))
		m.refusal = notRefused
		l.window = min(l.window+1, unlimited)
		o.endSetback(l)
		o.setStage(m, kept)
	}
	if m.isFinal() {
		o.release(m)
		return
	}
	if m.isUnwritten() { // only the write now delays the result
		o.startWrites(m.late.element)
	}
	if o.hasReached(m, m.Until) {
		o.report(m, nil)
	}
	if m.stage == kept && s == Handed {
		m.quietAt = time.Now().Add(QuietTime)
		o.expireAt(m.quietAt)
	}
	o.room.Fire() // m may now be released to make room
}

// hasReached reports whether m has had the receipt that a sender wants. If a relay reports Handed for a letter that
// it was asked to store, it has no durable inbox for the letter. Handed then counts as the result.
func (o *Outbox) hasReached(m *Message, wanted Status) bool {
	if m.isUnwritten() && !m.safe { // a crash could still lose the letter
		return false
	}
	if wanted == Stored && m.isLetter() && m.AsksToStore(o.durable) {
		wanted = Handed
	}
	return m.best >= wanted
}

// Release ends a message with the receipt that it has, because no better one can be expected.
func (o *Outbox) Release(m *Message) {
	o.update(func() {
		if m.stage != absent {
			o.release(m)
		}
	})
}

// Fail ends a message with err, if it is in the Outbox.
func (o *Outbox) Fail(id [16]byte, err error) {
	o.failIf(id, func(*Message) bool { return true }, err)
}

// NoteExpired is like Fail for a message that has expired at the relay. If the message's deadline has passed, the
// error is ErrDeadline.
func (o *Outbox) NoteExpired(id [16]byte, err error) {
	o.update(func() {
		switch m := o.find(id); {
		case m == nil:
			o.revokeStored(id, err)
		case m.isLate(time.Now()):
			o.fail(m, ErrDeadline)
		default:
			o.fail(m, err)
		}
	})
}

// revokeStored reports the failure of a message that has left the Outbox, if its original is still there.
func (o *Outbox) revokeStored(id [16]byte, err error) {
	original := o.unread.get(id)
	if original == nil {
		return
	}
	o.unread.remove(id)
	m := &Message{To: original.To, Frame: frame.Brep{ID: id}, Deadline: original.Deadline}
	m.reported = true
	m.best = Stored
	if m.isLate(time.Now()) {
		err = ErrDeadline
	}
	o.report(m, err)
}

// FailTo is like Fail for a message that the given recipient has rejected, and reports whether there was one.
func (o *Outbox) FailTo(to crypto.PublicKey, id [16]byte, err error) bool {
	return o.failIf(id, func(m *Message) bool {
		if m.To != to {
			return false
		}
		m.rejection = err
		return true
	}, err)
}

// Cancel ends a message with ErrCancelled, and reports whether there was one.
func (o *Outbox) Cancel(id [16]byte) bool {
	return o.failIf(id, func(m *Message) bool { return m.ready }, ErrCancelled)
}

func (o *Outbox) failIf(id [16]byte, match func(*Message) bool, err error) (failed bool) {
	o.update(func() {
		m := o.find(id)
		failed = m != nil && match(m)
		if failed {
			o.fail(m, err)
		}
	})
	return failed
}
