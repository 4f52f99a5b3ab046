package outbox

import (
	"cmp"
	"time"

	"github.com/sotto-relay/sotto/crypto"
)

// A lane cannot know what other senders, or an earlier run of this one, have left in an inbox. So the
// relay may still refuse a letter while its recipient is reading. The lane then holds that letter and
// the later ones. To keep their order, it sends one at a time until the recipient has caught up.

// retryInterval is the pause after a refusal, unless the recipient reads one of our letters sooner.
const retryInterval = time.Second

// SetQuota sets what the relay stores from one sender for one recipient. Zero selects the default.
func (o *Outbox) SetQuota(q Load) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.lanes.quota = Load{cmp.Or(max(q.Messages, 0), defaultQuota.Messages), cmp.Or(max(q.Bytes, 0), defaultQuota.Bytes)}
	o.wake()
}

// NoteConnected records the relay's word that the recipient of a message is connected, and whether
// it is acknowledging messages.
func (o *Outbox) NoteConnected(id [16]byte, reading bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if e := o.byID[id]; e != nil && e.Value.(*Message).lane != nil {
		e.Value.(*Message).lane.heard(reading, time.Now())
	}
}

// NoteConsumed records that a recipient has read or discarded a message, which may have left the Outbox.
func (o *Outbox) NoteConsumed(to crypto.PublicKey, id [16]byte) {
	o.mu.Lock()
	defer o.mu.Unlock()
	now := time.Now()
	o.budget.credit(to, o.lanes.read(to, id, now), now)
	o.wake()
	o.scheduleRetries(now)
}

// Refuse handles a refusal for lack of room in the recipient's inbox. The message is sent again if
// the recipient is making room, and otherwise fails with err, like those that are held behind it.
func (o *Outbox) Refuse(id [16]byte, err error) {
	o.update(func() {
		e, now := o.byID[id], time.Now()
		if e == nil {
			o.revokeStored(id, err) // it was evicted
			return
		}
		m := e.Value.(*Message)
		switch l := m.lane; {
		case m.durable:
			o.awaitRoom(e, err)
			return
		case !m.isFlowControlled(), m.stage != inFlight, m.StoreFirst: // the last may still be delivered live
			o.fail(e, err)
		case l.isWorthWaiting(now):
			l.endOutage()
			o.hold(m)
			m.refusal, l.crowded, l.retryAt = err, true, now.Add(retryInterval)
			o.expireAt(l.retryAt)
			return
		default:
			o.fail(e, err)
			for len(l.held) > 0 {
				o.fail(o.byID[l.held[0].Frame.ID], err)
			}
		}
		if m.Batch != nil {
			m.Batch[m.To] = err
		}
	})
}

// mustHold reports whether a queued message has to wait for the receipts of earlier ones.
func (m *Message) mustHold(now time.Time) bool {
	l := m.lane
	switch {
	case l == nil:
		return false
	case m.durable:
		return m.mustHoldDurable()
	case l.crowded: // a message that the relay has had before needs no more room
		return m.best == Queued && (len(l.held) > 0 || l.inFlight > 0 && l.isWorthWaiting(now))
	}
	return len(l.held) > 0 || l.outage.Ongoing()
}

// hold makes a message wait in its lane.
func (o *Outbox) hold(m *Message) {
	o.setStage(m, held)
	if l := m.lane; l.outage.Ongoing() || m.durable && l.retryAt.After(time.Now()) {
		o.expireAt(l.retryAt)
	}
	select {
	case m.wasHeld <- struct{}{}:
	default:
	}
}

// refusal returns why the relay had no room for the lane's oldest held letter. It is nil if none is held, or only
// for the order or because of an outage, for which the recipient is not to blame.
func (l *lane) refusal() error {
	if l.durable {
		return l.wantsRoom
	}
	if len(l.held) == 0 || !l.crowded {
		return nil
	}
	return l.held[0].refusal
}

// nextRetry returns a held message that is due, or nil.
func (o *Outbox) nextRetry(now time.Time) *Message {
	for _, l := range o.retrying {
		if l.mayResend() && !l.retryAt.After(now) {
			return l.held[0]
		}
	}
	return nil
}

// scheduleRetries wakes Next for the retries that are due, and has Expire run for the others.
func (o *Outbox) scheduleRetries(now time.Time) {
	for _, l := range o.retrying {
		if l.retryAt.After(now) {
			o.expireAt(l.retryAt)
		} else {
			o.signal()
		}
	}
}

// failOvertaken fails the refused messages that come before m, which the relay has accepted. Sending
// them again would break the order. For durable ones, that is the lesser harm.
func (o *Outbox) failOvertaken(m *Message) {
	if m.durable {
		return
	}
	for l := m.lane; len(l.held) > 0 && l.held[0].place < m.place && l.held[0].refusal != nil; {
		o.fail(o.byID[l.held[0].Frame.ID], l.held[0].refusal)
	}
}
