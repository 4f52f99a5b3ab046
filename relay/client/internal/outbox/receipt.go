package outbox

import (
	"container/list"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
)

// Confirm records a receipt.
func (o *Outbox) Confirm(id [16]byte, s Status) {
	o.update(func() {
		e := o.byID[id]
		if e == nil {
			return
		}
		m := e.Value.(*Message)
		if s != Handed || m.Until != Stored && !m.durable {
			o.cfg.Queue.Done(&m.item, nil)
		}
		m.best = max(m.best, s)
		if s == Read && m.Keyed {
			o.noteOutcome(letterID{m.To, id}, nil)
		}
		o.wakeJoiners(m)
		m.safe = m.safe || s == Read || s == Stored && o.durable
		if m.stage == inFlight {
			o.share.confirmed(m.Frame.Size(), o.inFlight.Bytes, time.Since(m.sentAt))
			o.setStage(m, kept)
			if m.lane != nil {
				m.lane.accepted(m, s, time.Now())
				o.failOvertaken(m)
			}
		}
		if m.stage == kept && m.lane != nil && s >= Stored {
			m.lane.lastStored = max(m.lane.lastStored, m.place)
			o.failOvertaken(m)
		}
		switch {
		case m.isFinal():
			o.release(e)
			return
		case m.best >= m.Until:
			o.report(m, nil)
		}
		m.quietAt = time.Time{}
		if m.stage == kept && s == Handed {
			m.quietAt = time.Now().Add(QuietTime)
			o.expireAt(m.quietAt)
		}
	})
}

// Fail ends a message with err, if it is in the Outbox.
func (o *Outbox) Fail(id [16]byte, err error) {
	o.failIf(id, func(*Message) bool { return true }, err)
}

// Lose is like Fail for a message that the relay had stored and has dropped.
func (o *Outbox) Lose(id [16]byte, err error) {
	o.update(func() {
		if e := o.byID[id]; e != nil {
			o.fail(e, err)
		} else {
			o.revokeStored(id, err)
		}
	})
}

// revokeStored reports the failure of a message that has left the Outbox, if its original is still there.
func (o *Outbox) revokeStored(id [16]byte, err error) {
	if original := o.unread.get(id); original != nil {
		o.unread.remove(id)
		o.report(&Message{To: original.To, Frame: frame.Brep{ID: id}, reported: true, best: Stored}, err)
	}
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
		e := o.byID[id]
		if e == nil || !match(e.Value.(*Message)) {
			return
		}
		o.fail(e, err)
		failed = true
	})
	return failed
}

func (o *Outbox) fail(e *list.Element, err error) {
	m := e.Value.(*Message)
	err = m.qualify(err)
	isHarmless := o.cfg.IsHarmless != nil && o.cfg.IsHarmless(m.Frame.ID, err)
	if err != ErrCancelled && !isHarmless {
		o.cfg.Queue.Done(&m.item, err)
	}
	o.report(m, err)
	o.remove(e)
	o.lanes.withdraw(m)
}
