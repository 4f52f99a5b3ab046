package outbox

import (
	"errors"
	"fmt"
	"time"

	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/internal/wire/cause"
)

// There is one rule for a message that the relay refuses (spec native.md, "Refusals"): its lane holds the message and
// all later messages. The refused message is sent again after growing pauses, until the time that giveUpAt returns.

// stallTime is how long new letters, Flush and Shutdown wait for a full inbox that makes no progress.
const stallTime = 2 * time.Minute

// A refusal says how a message was last refused.
type refusal uint8

const (
	notRefused refusal = iota
	refused
	// outOfTurn means that the relay refused the message on this connection, but only because it had refused an earlier one.
	outOfTurn
)

// A setback is the state of a lane from a refusal until the relay accepts one of its messages. It is guarded by Outbox.mu.
type setback struct {
	// err is the latest refusal, or nil if there is no setback.
	err error
	// since is the time of the first refusal. It moves forward when the recipient makes room, and at a reconnect.
	since time.Time
	// attempts counts the pauses since the first refusal, or since the recipient last made room.
	attempts int
	// pause is nil unless the lane is waiting for its next attempt.
	pause *time.Timer
	// stalled is set once the lane has lacked room for stallTime.
	stalled bool
}

func lacksRoom(err error) bool { return errors.Is(err, cause.ErrQuota) }

func (s *setback) lacksRoom() bool { return s.err != nil && lacksRoom(s.err) }

func (s *setback) endPause() {
	if s.pause != nil {
		s.pause.Stop()
		s.pause = nil
	}
}

// giveUpAt returns the time from which a refusal with err is final for m. since is when the lane's setback began. The
// zero time means that the refusal is final at once. Independently of this, Expire ends a message when its time is up.
func (o *Outbox) giveUpAt(m *Message, err error, since time.Time) time.Time {
	class := m.lane.key.class
	if lacksRoom(err) {
		reading := m.lane.backlog.readingUntil()
		switch retried := since.Add(o.cfg.LetterRetry); {
		case class == transient, class == ephemeral:
			return time.Time{}
		case m.stage == kept && m.best == Stored && !m.followsOwnCopy:
			// The letter was evicted, and sending it again would evict another.
			return time.Time{}
		case m.hasCaller(), retried.Before(reading):
			return reading
		default:
			return retried
		}
	}
	switch {
	case !errors.Is(err, cause.ErrTemporary), class == ephemeral, m.hasCaller():
		return time.Time{}
	case class == transient && m.reported:
		// The message's result has been reported, so no caller would send it again. It is retried like a letter.
	case m.place <= m.lane.lastChance:
		return time.Time{}
	case class == transient:
		return since.Add(o.cfg.OtherRetry)
	}
	return since.Add(o.cfg.LetterRetry)
}

// Refuse handles the relay's refusal of a message.
func (o *Outbox) Refuse(id [16]byte, err error) {
	o.update(func() {
		if m := o.find(id); m != nil {
			o.refuse(m, err)
		} else if lacksRoom(err) {
			o.revokeStored(id, err) // the relay has evicted a letter that it had stored
		}
	})
}

func (o *Outbox) refuse(m *Message, err error) {
	l, now := m.lane, time.Now()
	isNew := l.setback.err == nil || l.setback.lacksRoom() != lacksRoom(err)
	since := l.setback.since
	if isNew {
		since = now
	}
	if m.stage == inFlight && lacksRoom(err) {
		m.transmissions--
		l.backlog.uncounted = l.key.class == letters
	} else if m.stage == inFlight && m.isPublication() && !errors.Is(err, cause.ErrTemporary) {
		m.transmissions--
	}
	giveUp := o.giveUpAt(m, err, since)
	if !now.Before(giveUp) {
		if !isNew && !giveUp.IsZero() && !lacksRoom(err) {
			l.lastChance = l.places
		}
		o.fail(m, err)
		return
	}
	if m.stage == queued || m.stage == held { // the refusal is about an earlier attempt
		return
	}
	if isNew {
		o.beginSetback(m, err)
	}
	l.setback.err = err
	o.pauseLane(l, giveUp)
	o.holdRefused(m, refused)
	o.watchStall(l)
}

// Defer handles the refusal of a message that would have overtaken a refused message. This refusal does not count as an attempt.
func (o *Outbox) Defer(id [16]byte, err error) {
	o.update(func() {
		switch m := o.find(id); {
		case m == nil:
		case m.stage != inFlight, m.refusal == outOfTurn, m.lane.key.class == ephemeral:
			o.refuse(m, err)
		default:
			m.transmissions--
			o.holdRefused(m, outOfTurn)
		}
	})
}

func (o *Outbox) holdRefused(m *Message, how refusal) {
	m.refusal = how
	m.followsOwnCopy = false
	m.quietAt = time.Time{}
	m.lane.window = 1
	o.track(m) // the message may have been handed to a session that has ended
	o.setStage(m, held)
}

func (o *Outbox) beginSetback(m *Message, err error) {
	l := m.lane
	o.endSetback(l)
	l.setback = setback{err: err, since: time.Now()}
	if lacksRoom(err) {
		o.cfg.Queue.SetBlock(&l.block, err, false)
	}
	if l.key.class == letters && !m.hasCaller() {
		o.notes = append(o.notes, func() { o.cfg.Waiting(m.To, err) })
	}
}

func (o *Outbox) endSetback(l *lane) {
	if l.setback.lacksRoom() {
		o.cfg.Queue.SetBlock(&l.block, nil, false)
	}
	l.setback.endPause()
	l.setback = setback{}
}

// pauseLane schedules the lane's next attempt. The pause ends no later than giveUp, or than the time at which the
// lane would stall, so that there is an attempt just before either.
func (o *Outbox) pauseLane(l *lane, giveUp time.Time) {
	s := &l.setback
	// If several messages were in flight together, the first refusal has already begun the pause.
	if s.pause != nil {
		return
	}
	delay := min(retry.OutageBackoff.Delay(s.attempts), time.Until(giveUp))
	if untilStall := stallTime - time.Since(s.since); untilStall > 0 {
		delay = min(delay, untilStall)
	}
	s.attempts++
	var timer *time.Timer
	timer = time.AfterFunc(delay, func() {
		o.mu.Lock()
		defer o.mu.Unlock()
		if s.pause == timer {
			s.pause = nil
			o.review(l)
		}
	})
	s.pause = timer
}

// watchStall marks a lane as stalled if it has lacked room for stallTime, and ends all waiting for it. Letters whose
// callers are still waiting fail. The other queued letters stay.
func (o *Outbox) watchStall(l *lane) {
	s := &l.setback
	if o.cfg.WaitsForRoom || !s.lacksRoom() || time.Since(s.since) < stallTime {
		return
	}
	s.stalled = true
	err := s.err
	o.cfg.Queue.SetBlock(&l.block, err, true)
	for e := l.held.Front(); e != nil; {
		m := e.Value.(*Message)
		e = e.Next()
		if m.isAwaited() && m.best == Queued {
			o.fail(m, err)
		}
	}
}

// noteProgress is called when the recipient is making room.
func (o *Outbox) noteProgress(l *lane) {
	s := &l.setback
	if !s.lacksRoom() {
		return
	}
	s.since = time.Now()
	s.attempts = 0
	if s.stalled {
		s.stalled = false
		o.cfg.Queue.SetBlock(&l.block, s.err, false)
	}
}

// qualify returns err, the failure of a letter or a publication. If an earlier transmission may have arrived, it adds
// this fact to the error.
func (m *Message) qualify(err error) error {
	switch {
	case m.transmissions == 0 || err == ErrCancelled:
		return err
	case m.isPublication():
		return cause.WithUnknownOutcome(err, "the relay may have passed the publication on")
	case m.isLetter() && (err == ErrDeadline || lacksRoom(err)):
		return fmt.Errorf("%w; the outcome is unknown, because the letter may have reached its recipient earlier", err)
	}
	return err
}

// MayHaveArrived reports whether the recipient may have got a message that was passed to Enqueue, and has failed with err.
func (o *Outbox) MayHaveArrived(m *Message, err error) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if m.transmissions == 1 && errors.Is(err, cause.ErrDenied) {
		return m.best > Queued
	}
	return m.transmissions > 0 || m.best > Queued
}
