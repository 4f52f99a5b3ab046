package clustered

import (
	"context"
	"time"

	"github.com/sotto-relay/sotto/relay/internal/delivery"
	"github.com/sotto-relay/sotto/relay/internal/standby"
	"github.com/sotto-relay/sotto/relay/msg"
)

// This file moves the role between standby sessions.
//
// The login of a standby session is secondary unless the session has the primary role, or is about to get it. A
// session that wants the role marks the holder's login as replaced and waits, as for any takeover. The holder's node
// then takes the role from the session, and makes the login secondary instead of removing it.
//
// Only a login's own node changes whether it is secondary, and does so under the set's local lock.

// isNext reports whether a secondary standby login should take the role now.
func (all logins) isNext(l *login) bool {
	if holder := all.consumer(); holder != nil && (holder.standby == standby.None || holder.standby >= l.standby) {
		return false
	}
	var next *login
	for _, other := range all {
		if other.secondary && (next == nil || other.standby >= next.standby) {
			next = other
		}
	}
	return next == l
}

// giveRole makes a standby login the consumer, and returns the other logins that it has changed.
func (all logins) giveRole(l *login) (changed logins) {
	if holder := all.consumer(); holder != nil {
		holder.replaced = true
		changed = append(changed, holder)
	}
	l.secondary, l.replaced = false, false
	return changed
}

// reconcile takes the next step for a local standby session. The caller holds the set's lock, and has read the
// logins under it. Each change of a login leads to another call.
func (cs *Claims) reconcile(cl *claim, all logins) {
	if cl.standby == standby.Working && !all.hasOtherConsumer() {
		cl.startWorking()
	}
	switch own := all.find(cs.self, cl.id); {
	case own == nil:
	case own.secondary && all.isNext(own):
		_ = cs.edit(cl, func(own *login, all logins, _ time.Time) logins {
			if !all.isNext(own) {
				return nil
			}
			return all.giveRole(own)
		})
	case own.secondary:
		cl.setRole(false)
	case own.replaced:
		cs.yield(cl)
	case !all.handingOver():
		cl.setRole(true)
	}
}

// yield takes the role from a session, and lets its successor begin once the acknowledged entries are deleted.
func (cs *Claims) yield(cl *claim) {
	if cl.isConsumer() {
		end := cl.session.Recipient.Drain()
		defer end()
	}
	cl.setRole(false)
	if done := cl.session.Recipient.ReaderDone(); done != nil && cs.patient().Wait(done) != nil {
		return
	}
	_ = cs.edit(cl, func(own *login, _ logins, _ time.Time) logins {
		own.secondary, own.replaced = true, false
		return nil
	})
}

var errRoleTaken = &msg.Refusal{Code: msg.CodeDenied, Reason: "another session has taken the primary role in the meantime"}

// ClaimRole gives the role to a standby session.
func (cs *Claims) ClaimRole(ctx context.Context, s *Session) error {
	cl := s.claim.Load()
	decided, err := cs.askForRole(ctx, cl)
	if err != nil {
		return err
	}
	if err := s.Waiter.Wait(decided); err != nil {
		return err
	}
	if !cl.isConsumer() {
		return errRoleTaken
	}
	return nil
}

// askForRole changes the logins in favour of a claim. The channel is closed when the session's role is settled.
func (cs *Claims) askForRole(ctx context.Context, cl *claim) (decided <-chan struct{}, _ error) {
	unlock, err := cs.sets.Lock(ctx, sessionsOf(cl.address))
	if err != nil {
		return nil, err
	}
	defer unlock()
	var refusal *msg.Refusal
	err = cs.edit(cl, func(own *login, all logins, now time.Time) logins {
		own.standby = cl.standby
		holder := all.consumer()
		if holder == own {
			return nil
		}
		if holder != nil {
			if refusal = delivery.RoleRefusal(own.standby, holder.standby); refusal != nil {
				return nil
			}
			if !own.countTakeover(holder, now, cs.TakeoverBurst, cs.TakeoverInterval) {
				cl.session.Member.Conn.Limited("TakeoverBurst")
				refusal = delivery.TooManyTakeovers(cs.TakeoverInterval)
				return nil
			}
		}
		return all.giveRole(own)
	})
	switch {
	case err != nil:
		return nil, err
	case refusal != nil:
		return nil, refusal
	}
	return cl.nextDecision(), nil
}

func (cl *claim) isStandby() bool { return cl.standby != standby.None }

// setRole is decide for a standby session.
func (cl *claim) setRole(primary bool) {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	if cl.attached && primary != cl.consumes {
		cl.session.Recipient.SetRole(primary)
	}
	cl.consumes = primary
	cl.endWait()
}

// startWorking lets a worker get jobs. That lasts, because a pool admits no other consumer.
func (cl *claim) startWorking() {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	if cl.attached && !cl.works {
		cl.session.Recipient.StartWorking()
	}
	cl.works = true
}

// nextDecision returns a channel that the next call of setRole closes.
func (cl *claim) nextDecision() <-chan struct{} {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	cl.decided = make(chan struct{})
	return cl.decided
}

func (cl *claim) isConsumer() bool {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	return cl.consumes
}
