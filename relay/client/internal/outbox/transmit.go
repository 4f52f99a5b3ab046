package outbox

import (
	"context"
	"time"

	"github.com/sotto-relay/sotto/internal/chans"
)

// Next waits for the next message to send on the current connection.
func (o *Outbox) Next(ctx context.Context) (*Message, error) {
	for {
		if m := o.pop(); m != nil {
			return m, nil
		}
		if err := chans.Await(ctx, o.work); err != nil {
			return nil, err
		}
	}
}

// signal wakes Next.
func (o *Outbox) signal() { chans.Signal(o.work) }

func (o *Outbox) pop() *Message {
	o.mu.Lock()
	defer o.mu.Unlock()
	m := o.nextHeld()
	if m == nil {
		m = o.nextQueued()
	}
	limit := o.cfg.MaxPending
	if o.cfg.Shared() {
		limit.Bytes = min(limit.Bytes, o.share.bytes())
	}
	if m == nil || !o.inFlight.fits(m, limit) {
		return nil
	}
	if m.stage == queued {
		o.unsent = o.unsent.Next()
	}
	if m.refusal != notRefused {
		m.lane.window = 1
	}
	m.sentAt = time.Now()
	m.transmissions++
	o.setStage(m, inFlight)
	return m
}

// nextQueued returns the oldest queued message that its lane need not hold, or nil.
func (o *Outbox) nextQueued() *Message {
	for ; o.unsent != nil; o.unsent = o.unsent.Next() {
		m := o.unsent.Value.(*Message)
		if !m.ready {
			return nil
		}
		if !m.lane.mustHold(m) {
			return m
		}
		o.setStage(m, held)
	}
	return nil
}

// MaySend reports whether a message from Next should still be sent. It is called after the wait for the relay's rate limit.
func (o *Outbox) MaySend(m *Message) (ok bool) {
	o.update(func() {
		switch l := m.lane; {
		case m.stage != inFlight:
		case m.isLate(time.Now()):
			m.transmissions--
			o.fail(m, ErrDeadline)
		case l.held.Len() > 0 && l.firstHeld().place < m.place: // an earlier message was refused in the meantime
			m.transmissions--
			o.setStage(m, held)
		default:
			ok = true
		}
	})
	return ok
}

// MayBeDuplicate reports whether sending m again could deliver it twice. This is so if a relay without a durable
// inbox has stored m before, and the recipient may be a legacy client, which does not drop duplicates.
func (o *Outbox) MayBeDuplicate(m *Message) bool {
	if m.isSealed() || !m.isLetter() {
		return false
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	return m.best == Stored && !m.lane.backlog.acknowledges
}

// Rewind queues all messages for a new connection. durable says whether the new relay's inbox survives a restart.
func (o *Outbox) Rewind(durable bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.isConnected = true
	o.durable = durable
	for e := o.all.Front(); e != nil; e = e.Next() {
		m := e.Value.(*Message)
		m.quietAt = time.Time{}
		m.refusal = min(m.refusal, refused)
		// A relay that does not keep letters in order may repeat a refusal that it remembers, and yet accept the next
		// letter. So letters that were sent before start again one at a time. Rosters are the exception, and are sent
		// together, since an admin who gets only the first of several rosters may act on it.
		if m.isLetter() && m.transmissions > 0 && !o.cfg.IsHarmless(m.Frame.ID, nil) {
			m.lane.window = 1
		}
		o.setStage(m, queued)
	}
	for _, l := range o.lanes {
		l.backlog.readAt = time.Time{} // receipts may have been lost; the next letter's receipt updates this
		l.setback.since = time.Now()   // time offline does not count
		l.changed.Fire()
	}
	o.budget = newWaitBudget()
	o.share = share{}
	o.forgetAbandoned()
	o.unsent = o.all.Front()
	o.signal()
}

// BytesInFlight returns the size of the messages that were passed to the connection and have no receipt yet.
func (o *Outbox) BytesInFlight() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.inFlight.Bytes
}
