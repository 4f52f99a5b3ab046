package delivery

import (
	"context"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/relay/internal/sendq"
	"github.com/sotto-relay/sotto/relay/internal/standby"
	"github.com/sotto-relay/sotto/relay/msg"
	"github.com/sotto-relay/sotto/transport"
)

// This file moves standby sessions between recipient.secondaries and recipient.consumer. Losing the role is
// like being replaced, except that the session's queue is not halted.

// drainTime is how long a session that is about to lose the role has to acknowledge the letters that it was sent.
const drainTime = 2 * time.Second

// RoleRefusal returns the reason why a standby session cannot claim the role from a consumer, or nil.
func RoleRefusal(claimant, consumer standby.Rank) *msg.Refusal {
	switch {
	case consumer == standby.None:
		return &msg.Refusal{Code: msg.CodeDenied, Reason: "this key has a primary session that is not a standby one; close that first"}
	case claimant < consumer && consumer == standby.Working:
		return PoolRefuses()
	case claimant < consumer:
		return &msg.Refusal{Code: msg.CodeDenied, Reason: "the primary session reads letters, and this session does not"}
	}
	return nil
}

// isStandby may be called on nil. The caller holds the recipient's lock.
func (s *Session) isStandby() bool { return s != nil && s.standing.standby != standby.None }

// isYielding may be called on nil. The caller holds the recipient's lock.
func (s *Session) isYielding() bool { return s != nil && s.standing.standby == standby.Yielding }

// announceRole tells the dialect and the peer. The caller holds the recipient's lock, which puts the notice in
// order with the messages.
func (s *Session) announceRole(primary bool) { s.tell(s.conn.RoleChanged(primary)) }

// tell queues a notice for the peer. It may be called under the recipient's lock.
func (s *Session) tell(notice []byte) {
	switch s.queue.PushControl(transport.Binary, notice) {
	case sendq.NeedsFlush:
		go s.queue.Flush()
	case sendq.Full:
		s.conn.Limited("ControlBytes")
		s.conn.End(&msg.Refusal{Code: msg.CodeOverloaded, Reason: "too many unread replies"})
	}
}

func (rc *recipient) attachStandby(s *Session, c *Claim) error {
	rc.order.Lock()
	defer rc.order.Unlock()
	if (c.Consumes || !c.Granted) && c.Standby != standby.Yielding {
		rc.prepareRemote()
	}
	rc.mu.Lock()
	if err := rc.addSecondary(s, c); err != nil {
		rc.mu.Unlock()
		return err
	}
	s.standing = standing{standby: c.Standby}
	if s.isWorker() {
		rc.joinPool(s, c)
	}
	takesRole := c.Consumes
	if !c.Granted {
		takesRole = rc.consumer == nil || rc.consumer.isStandby() && rc.consumer.standing.standby < c.Standby
	}
	finish := func() {}
	if takesRole {
		finish = rc.passRole(s)
	} else {
		s.announceRole(false)
	}
	if s.isWorker() {
		rc.admitWorker(s, c)
	}
	rc.mu.Unlock()
	finish()
	return nil
}

// nextStandby returns the session that gets the role when it is free, or nil. Among those of the highest rank, it
// is the one that logged in or lost the role last. The caller holds mu.
func (rc *recipient) nextStandby() (next *Session) {
	for _, s := range rc.secondaries {
		if s.isStandby() && (next == nil || s.standing.standby >= next.standing.standby) {
			next = s
		}
	}
	return next
}

// passRole takes the role from the standby session that has it, if any, and gives it to next, which may be nil.
// The caller holds order and mu, and calls finish after unlocking mu.
func (rc *recipient) passRole(next *Session) (finish func()) {
	previous := rc.consumer
	var left []sendq.Leftover
	if previous != nil {
		left = rc.demote()
	}
	handover := rc.promote(next)
	return func() {
		rc.returnToInbox(previous, left)
		rc.endHandover(handover)
	}
}

// demote makes the consumer a secondary session, and returns the messages that must go back to the inbox. The
// caller holds order and mu, and calls setConsumer next.
func (rc *recipient) demote() (left []sendq.Leftover) {
	s := rc.consumer
	if !s.isWorker() { // a worker keeps its jobs
		left = s.queue.Surrender()
	}
	rc.secondaries = append(rc.secondaries, s)
	s.announceRole(false)
	return left
}

// promote is setConsumer for a standby session, or nil.
func (rc *recipient) promote(s *Session) (handover bool) {
	if s != nil {
		rc.secondaries = slices.DeleteFunc(rc.secondaries, func(other *Session) bool { return other == s })
		s.announceRole(true)
	}
	return rc.setConsumer(s, confirmation{})
}

// Drain prepares a standby session for losing the role, so that its successor does not get the letters that it is handling.
// New ones go to the inbox until end is called. It may be called from any goroutine.
func (s *Session) Drain() (end func()) { return s.drain(s.router.config.Context) }

func (s *Session) drain(ctx context.Context) (end func()) {
	if s.router.config.Inbox == nil || s.Worker() != nil {
		return func() {}
	}
	ctx, cancel := context.WithTimeout(ctx, drainTime)
	defer cancel()
	return s.queue.Drain(ctx)
}

// ClaimRole gives the role to a standby session of a server that does not share its inbox. ctx ends with the session.
func (s *Session) ClaimRole(ctx context.Context) error {
	rc := s.recipient.Load()
	holder, refusal := rc.admitRoleClaim(s)
	switch {
	case refusal != nil:
		return refusal
	case holder == s:
		return nil
	}
	end := holder.drain(ctx)
	defer end()
	if err := ctx.Err(); err != nil {
		return err
	}

	rc.order.Lock()
	defer rc.order.Unlock()
	rc.mu.Lock()
	if rc.consumer == s { // the holder has gone
		rc.mu.Unlock()
		return nil
	}
	refusal = RoleRefusal(s.standing.standby, rc.consumer.standing.standby) // another session may have the role by now
	if refusal != nil {
		rc.mu.Unlock()
		return refusal
	}
	finish := rc.passRole(s)
	rc.mu.Unlock()
	finish()
	return nil
}

// admitRoleClaim returns the session that has the role, and the reason why s cannot take it, if any.
func (rc *recipient) admitRoleClaim(s *Session) (holder *Session, refusal *msg.Refusal) {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	holder = rc.consumer // the role is never free while s waits for it
	if holder == s {
		return s, nil
	}
	refusal = RoleRefusal(s.standing.standby, holder.standing.standby)
	if refusal == nil {
		refusal = rc.countTakeover(s)
	}
	return holder, refusal
}

// SetRole carries out what the servers that share the inbox have decided about a standby session. It may be
// called from any goroutine, and does nothing if the session has closed.
func (s *Session) SetRole(primary bool) {
	rc := s.recipient.Load()
	changed := rc.setRole(s, primary)
	switch remote := s.router.config.Remote(); {
	case remote == nil || !changed:
	case primary:
		remote.Came(rc.addr)
	default:
		remote.Went(rc.addr)
	}
}

func (rc *recipient) setRole(s *Session, primary bool) (changed bool) {
	rc.order.Lock()
	defer rc.order.Unlock()
	if primary {
		rc.prepareRemote()
	}
	rc.mu.Lock()
	var finish func()
	switch {
	case primary && slices.Contains(rc.secondaries, s):
		finish = rc.passRole(s)
	case !primary && rc.consumer == s:
		finish = rc.passRole(nil)
	default:
		rc.mu.Unlock()
		return false
	}
	rc.mu.Unlock()
	finish()
	return true
}
