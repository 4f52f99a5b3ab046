package push

import (
	"errors"
	"time"
)

const (
	burst    = 5
	interval = 15 * time.Second // between the pushes after a burst

	settleTime   = 250 * time.Millisecond // for a message to be written before its PING, and for a client to reconnect
	pingInterval = time.Second
	silenceTime  = 12 * time.Second // from a message until its push, if a session does not answer
	answerTime   = 3 * time.Second  // the least that a session gets for its PONG

	maxAttempts = 4 // for one push, after 2, 16 and 128 seconds
	maxRefusals = 10
)

// A backlog holds the messages that one subscriber may not know of, and decides what to do about them. It does no I/O.
type backlog struct {
	latest         *Message
	total, settled uint64    // how many messages have come, and how many of those were pushed, seen or given up
	since          time.Time // when the first one that is not settled was accepted

	pingAfter, pinged time.Time // pinged is zero unless a PONG is awaited
	pushAfter         time.Time
	paidUntil         time.Time // when the subscriber can have a whole burst again

	endpoint           string // to which the fields below refer
	pausedUntil        time.Time
	attempts, refusals int
}

type action uint8

const (
	wait action = iota
	ping
	send
)

func (b *backlog) count() int { return int(b.total - b.settled) }

// add takes the latest of count messages.
func (b *backlog) add(m *Message, count int, now time.Time) {
	if b.count() == 0 {
		b.since, b.pingAfter = m.Accepted, later(b.pingAfter, now.Add(settleTime))
	}
	b.latest = m
	b.total += uint64(count)
}

// settle ends the first n messages.
func (b *backlog) settle(n uint64, now time.Time) {
	if n = min(n, b.total); n <= b.settled {
		return
	}
	b.settled, b.since, b.attempts = n, now, 0
	b.pingAfter, b.pinged = later(b.pingAfter, b.pinged.Add(pingInterval)), time.Time{}
	if b.count() == 0 {
		b.latest = nil
	}
}

// sessionChanged is called when the subscriber has logged in or out.
func (b *backlog) sessionChanged(now time.Time) {
	b.pinged, b.pingAfter, b.pushAfter = time.Time{}, now.Add(settleTime), now.Add(settleTime)
}

// next returns what to do about a backlog that is not empty. For wait, it also says until when.
func (b *backlog) next(now time.Time, endpoint string, connected bool) (action, time.Time) {
	if endpoint != b.endpoint {
		b.endpoint, b.pausedUntil, b.attempts, b.refusals = endpoint, time.Time{}, 0, 0
	}
	due := later(later(b.pushAfter, b.pausedUntil), b.paidUntil.Add(-(burst-1)*interval))
	switch {
	case connected && b.pinged.IsZero() && now.Before(b.pingAfter):
		return wait, b.pingAfter
	case connected && b.pinged.IsZero():
		b.pinged = now
		return ping, now
	case connected:
		due = later(due, later(b.since.Add(silenceTime), b.pinged.Add(answerTime)))
	}
	if now.Before(due) {
		return wait, due
	}
	return send, now
}

// finish takes the result of a push that covered the first n messages. It returns the state that the
// subscription must get, if any.
func (b *backlog) finish(n uint64, err error, now time.Time) (state string) {
	refusal, refused := errors.AsType[*Refusal](err)
	throttled := refused && refusal.Status == 429
	if throttled {
		b.pausedUntil = now.Add(max(refusal.RetryAfter, interval))
	}
	switch {
	case err == nil:
		b.paidUntil, b.refusals = later(b.paidUntil, now).Add(interval), 0
	case refused && (refusal.Status == 404 || refusal.Status == 410):
		state = gone
	case (!refused || refusal.Temporary) && b.attempts < maxAttempts-1:
		b.pausedUntil = later(b.pausedUntil, now.Add(2*time.Second<<(3*b.attempts)))
		b.attempts++
		return ""
	case refused && !throttled: // neither the relay's own network nor its rate suspends anybody
		if b.refusals++; b.refusals == maxRefusals {
			state, b.refusals = suspended, 0
		}
	}
	b.settle(n, now)
	return state
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}
