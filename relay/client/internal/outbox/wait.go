package outbox

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/sotto-relay/sotto/crypto"
)

// A wait says what a sender has to wait for. The zero value means that it need not.
type wait struct {
	changed <-chan struct{}

	keptFull bool // see Config.KeptFull

	// If limit is positive, the sender is a handler, and its time is charged to the recipient.
	limit     time.Duration
	recipient crypto.PublicKey
}

// sleep waits until something has changed, the limit has passed or m has a result.
func (o *Outbox) sleep(ctx context.Context, m *Message, w wait) error {
	if w.keptFull && o.cfg.KeptFull != nil {
		o.cfg.KeptFull()
	}
	var timeout <-chan time.Time
	if w.limit > 0 {
		timeout = time.After(w.limit)
		defer o.chargeSince(ctx, time.Now(), w.recipient)
	}
	var late <-chan time.Time
	if !m.Deadline.IsZero() {
		late = time.After(time.Until(m.Deadline))
	}
	select {
	case <-late:
		return ErrDeadline
	case <-w.changed:
	case <-timeout:
	case <-m.settled:
	case <-ctx.Done():
		return ctx.Err()
	}
	return nil
}

func (o *Outbox) chargeSince(ctx context.Context, start time.Time, to crypto.PublicKey) {
	if !o.inHandler(ctx) { // the handler has returned without waiting for this goroutine
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	now := time.Now()
	o.budget.charge(to, now.Sub(start), now)
}

func (o *Outbox) inHandler(ctx context.Context) bool {
	return o.cfg.InHandler != nil && o.cfg.InHandler(ctx)
}

func (o *Outbox) isOnline() bool { return o.cfg.Online == nil || o.cfg.Online() }

// handlerWait returns a handler's wait for a recipient, and false if that has no time left. No recipient is
// to blame while the client is offline.
func (o *Outbox) handlerWait(to crypto.PublicKey) (wait, bool) {
	if !o.isOnline() {
		return wait{changed: o.changed()}, true
	}
	if left := o.budget.left(to, time.Now()); left > 0 {
		return wait{changed: o.changed(), limit: left, recipient: to}, true
	}
	return wait{}, false
}

// tooSlow explains why a handler's letter fails instead of being sent again.
func tooSlow(refusal error) error {
	return fmt.Errorf("client: the recipient reads too slowly for a handler to wait any longer; "+
		"drop the message, or send it from another goroutine with another context: %w", refusal)
}

// waitToAdd returns what has to happen before m can be added.
func (o *Outbox) waitToAdd(ctx context.Context, m *Message) (wait, error) {
	if w, err := o.waitForRecipient(ctx, m); w.changed != nil || err != nil {
		return w, err
	}
	if !o.pending.fits(m, o.cfg.MaxPending) {
		return wait{changed: o.changed()}, nil
	}
	return o.waitForRoomToKeep(ctx, m)
}

// waitForRecipient returns the wait until the recipient of m has read more, and makes sure that it ends.
// When a handler has no time left, m fails. The relay might hand it over, but could not store it if the
// recipient left.
func (o *Outbox) waitForRecipient(ctx context.Context, m *Message) (wait, error) {
	key, hasLane := m.laneKey()
	l, now := o.lanes.to[key], time.Now()
	if l == nil || !hasLane {
		return wait{}, nil
	}
	if m.durable && m.AboutGroup && l.refusal() != nil {
		return wait{}, l.admitAboutGroup()
	}
	d := l.wait(m, o.lanes.quota, false, now)
	inHandler := d > 0 && o.inHandler(ctx)
	if inHandler {
		d = l.wait(m, o.lanes.quota, true, now)
	}
	if d == 0 {
		return wait{}, nil
	}
	o.expireAt(now.Add(d))
	refusal := l.refusal()
	if !inHandler || len(l.held) > 0 && refusal == nil { // those are waiting for the relay
		return wait{changed: o.changed()}, nil
	}
	w, ok := o.handlerWait(m.To)
	if !ok {
		return wait{}, tooSlow(cmp.Or(refusal, o.cfg.ErrQuota))
	}
	return w, nil
}

// waitForRoomToKeep returns the wait until m fits within MaxKept. A handler waits for the recipient of the
// oldest message there. If that has no time left, its message is given up, or m if that one is durable.
// One that is still waiting for Until(Read) is spared, since it would seem to have succeeded.
func (o *Outbox) waitForRoomToKeep(ctx context.Context, m *Message) (wait, error) {
	fits, awaitsRead := o.makeRoomToKeep(m)
	if fits {
		return wait{}, nil
	}
	if !o.inHandler(ctx) {
		return wait{changed: o.changed(), keptFull: awaitsRead}, nil
	}
	for e := o.all.Front(); e != nil; {
		old, after := e.Value.(*Message), e.Next()
		if old.stage == kept && old.reported || old.stage == held && old.lane.refusal() != nil {
			if w, ok := o.handlerWait(old.To); ok {
				return w, nil
			}
			switch {
			case old.stage == kept:
				o.release(e)
			case old.durable:
				return wait{}, tooSlow(old.lane.refusal())
			default:
				o.fail(e, tooSlow(old.lane.refusal()))
			}
			if o.kept.fits(m, o.cfg.MaxKept) {
				return wait{}, nil
			}
		}
		e = after
	}
	return wait{changed: o.changed(), keptFull: awaitsRead}, nil
}

// awaitInHandler waits for the result of a message that the relay had no room for, while a handler is waiting
// and ctx is not done. It fails the message if its recipient runs out of time before making room.
func (o *Outbox) awaitInHandler(ctx context.Context, m *Message) {
	for o.inHandler(ctx) {
		var w wait
		o.update(func() {
			e, inTime := o.byID[m.Frame.ID], true
			if e == nil || e.Value != m || m.reported {
				return
			}
			if refusal := m.blockedBy(); refusal == nil {
				w.changed = o.changed()
			} else if w, inTime = o.handlerWait(m.To); !inTime {
				o.fail(e, tooSlow(refusal))
			}
		})
		if w.changed == nil || o.sleep(ctx, m, w) != nil {
			return
		}
	}
}

// blockedBy returns the refusal because of which m gets no result until its recipient has read more, or nil.
func (m *Message) blockedBy() error {
	switch m.stage {
	case held:
		return m.lane.refusal()
	case kept:
		return m.NotStored
	}
	return nil
}
