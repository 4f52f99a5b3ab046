package outbox

import (
	"container/list"
	"time"

	"github.com/sotto-relay/sotto/internal/retry"
)

// While the relay's store or policy is failing, a lane holds its messages and sends only the first again, after
// growing pauses (spec native.md, "Temporary failures").

// Reject handles a refusal other than for lack of room. The message is sent again if Config.Retry covers err.
// It fails if a caller is still waiting for it, who can decide, or if it could no longer arrive in order.
func (o *Outbox) Reject(id [16]byte, err error) {
	o.update(func() {
		e := o.byID[id]
		if e == nil {
			return
		}
		if !o.retryPolicy(e.Value.(*Message)).Covers(err) {
			o.fail(e, err)
			return
		}
		o.retryOrFail(e, err)
	})
}

func (o *Outbox) retryOrFail(e *list.Element, err error) {
	m := e.Value.(*Message)
	if m.stage == queued || m.stage == held { // the refusal is about an earlier attempt
		return
	}
	if m.lane == nil || m.hasCaller() || m.lastAttempt || m.isOvertaken() || !m.lane.backOff(o.retryPolicy(m), err) {
		o.fail(e, err)
		return
	}
	o.holdRefused(m, err)
	o.noteWait(m, err)
}

// Defer handles the refusal of a message that would have overtaken a failed one. That does not count as an attempt.
func (o *Outbox) Defer(id [16]byte, err error) {
	o.update(func() {
		e := o.byID[id]
		if e == nil {
			return
		}
		m := e.Value.(*Message)
		if m.lane == nil || m.stage != inFlight || m.deferred || m.isOvertaken() {
			o.retryOrFail(e, err)
			return
		}
		m.deferred = true
		m.lane.crowded = false
		o.holdRefused(m, err)
	})
}

func (o *Outbox) holdRefused(m *Message, err error) {
	if m.stage == kept { // it was handed to a session that has ended, and could not be stored
		m.quietAt = time.Time{}
		m.lane.lastAccepted = m.lane.lastStored
	}
	o.track(m)
	m.refusal = err
	o.hold(m)
}

// isOvertaken reports whether the relay has accepted a later message of the lane. If m had been handed over,
// later ones that have got no further than that are about to be refused too. A durable message is sent again regardless.
func (m *Message) isOvertaken() bool {
	if m.durable {
		return false
	}
	if m.stage == kept {
		return m.place < m.lane.lastStored
	}
	return m.place < m.lane.lastAccepted
}

// backOff sets the time of the next attempt. It returns false if the outage has lasted too long. Each held
// message then gets one attempt of its own, since a policy may be refusing only the first.
func (l *lane) backOff(policy retry.Policy, err error) bool {
	now := time.Now()
	l.streak = 0
	l.crowded = false
	if l.outage.Ongoing() && now.Before(l.retryAt) { // several messages were on their way together
		return true
	}
	pause, ok := policy.Next(&l.outage, err)
	l.retryAt = now.Add(pause)
	if !ok {
		l.endOutage()
		for _, m := range l.held {
			m.lastAttempt = true
		}
	}
	return ok
}

func (l *lane) endOutage() {
	if l.outage.Ongoing() {
		l.outage = retry.Outage{}
		l.retryAt = time.Time{}
	}
}

// sent records that m is on its way. If it was refused before, nothing follows until it is answered, since the
// relay keeps a message from overtaking only once.
func (l *lane) sent(m *Message) {
	l.lastSent = m.place
	if m.refusal != nil {
		l.streak = 0
	}
}

// mayResend reports whether the first held message may be sent, given those that are on their way. After an
// outage their number doubles with each round trip, so that a relay that has just recovered is not flooded.
func (l *lane) mayResend() bool {
	if l.inFlight == 0 {
		return true
	}
	return !l.crowded && !l.sendsSingly() && !l.untried && l.inFlight <= l.streak && l.lastSent < l.held[0].place
}
