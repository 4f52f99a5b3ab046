package outbox

import (
	"context"
	"fmt"
	"time"
)

// An obstacle is what a sender has to wait for.
type obstacle struct {
	changed <-chan struct{}
	// until is when the obstacle goes away by itself, or zero if it does not.
	until time.Time
	// noRoom is the relay's refusal, if the recipient has to make room. Handlers wait only a limited time for that.
	noRoom error
	// turns is how many of the waiter's turns a sender must hold before it may watch the obstacle.
	turns int
}

// These are the values of obstacle.turns.
const (
	laneOnly      = 1
	laneAndOutbox = 2
)

// A waiter is a call that waits for obstacles to go away. Each lane has a turn, and so does the Outbox for its
// limits. A change wakes only the sender that holds the turn. The other senders queue for the turn.
type waiter struct {
	outbox *Outbox
	ctx    context.Context
	m      *Message
	// late fires at the message's deadline. It is nil if the wait has no deadline.
	late <-chan time.Time

	// turns holds the turns of the lane and of the Outbox. Each has a capacity of one, and is full while a sender holds it.
	turns [laneAndOutbox]chan struct{}
	// taken is how many of the turns this waiter holds.
	taken int
}

// waitToAdd calls tryAdd until nothing is in the way.
func (o *Outbox) waitToAdd(ctx context.Context, a *admission) error {
	w := &waiter{outbox: o, ctx: ctx, m: a.m}
	if !a.m.Deadline.IsZero() {
		w.late = time.After(time.Until(a.m.Deadline))
	}
	defer w.enterLane()()

	a.inHandler = o.cfg.InHandler(ctx)
	for {
		blocked, err := o.tryAdd(a)
		if blocked == nil {
			return err
		}
		// These senders do not queue for a turn, since they may be able to proceed while the senders in the queue cannot.
		if a.inHandler || a.m.AboutGroup {
			blocked.turns = 0
		}
		w.keepTurns(blocked.turns)
		if w.taken < blocked.turns {
			err = w.takeTurn()
		} else {
			err = w.sleep(blocked, a.inHandler)
		}
		if err != nil {
			return err
		}
		a.inHandler = a.inHandler && o.cfg.InHandler(ctx) // a handler may return without waiting for this goroutine
	}
}

// enterLane keeps the message's lane, and with it the lane's turn, from being deleted until leave is called.
func (w *waiter) enterLane() (leave func()) {
	o := w.outbox
	o.mu.Lock()
	defer o.mu.Unlock()
	l := o.useLane(w.m.laneKey())
	if l.turn == nil {
		l.turn = make(chan struct{}, 1)
	}
	w.turns = [...]chan struct{}{l.turn, o.turn}
	return func() {
		w.keepTurns(0)
		o.mu.Lock()
		defer o.mu.Unlock()
		o.leaveLane(l)
	}
}

// keepTurns releases all turns that the waiter holds, except the first n.
func (w *waiter) keepTurns(n int) {
	for w.taken > n {
		w.taken--
		<-w.turns[w.taken]
	}
}

func (w *waiter) takeTurn() error {
	select {
	case w.turns[w.taken] <- struct{}{}:
		w.taken++
		return nil
	case <-w.late:
		return ErrDeadline
	case <-w.ctx.Done():
		return w.ctx.Err()
	}
}

// sleep waits until an obstacle may have gone. It fails if the obstacle is a full inbox, and a handler has used up
// its time for that recipient.
func (w *waiter) sleep(blocked *obstacle, inHandler bool) error {
	o := w.outbox
	var timeout <-chan time.Time
	switch {
	case inHandler && blocked.noRoom != nil && o.cfg.Online(): // no recipient is to blame while the client is offline
		left := o.handlerTime(w.m.To)
		if left <= 0 {
			return fmt.Errorf("client: the recipient reads too slowly for a handler to wait any longer; "+
				"return RetryAfter, drop the message, or send it from another goroutine with another context: %w", blocked.noRoom)
		}
		timeout = time.After(left)
		defer o.chargeHandler(w.ctx, w.m.To, time.Now())
	case !blocked.until.IsZero():
		timeout = time.After(time.Until(blocked.until))
	}
	select {
	case <-blocked.changed:
	case <-timeout:
	case <-o.life.Done():
	case <-w.late:
		return ErrDeadline
	case <-w.ctx.Done():
		return w.ctx.Err()
	}
	return nil
}

// Await waits for the result of an enqueued message. If ctx is done first, it withdraws the message. If the
// Outbox is closed first, the error comes with a Receipt, which shows that the journal may have the message.
func (o *Outbox) Await(ctx context.Context, m *Message) (Receipt, error) {
	err := o.awaitReceipt(ctx, m)
	if err == nil {
		select {
		case <-m.settled:
		case <-ctx.Done():
			err = ctx.Err()
		}
	}
	if err != nil {
		o.update(func() { o.withdraw(m.Frame.ID, err) })
		<-m.settled
	}
	if m.err == nil {
		return Receipt{m.Frame.ID, m.status}, nil
	}
	o.awaitErasure(ctx, m)
	err = o.awaitWriteIfClosed(ctx, m, m.err)
	if err == context.Cause(o.life) {
		return Receipt{m.Frame.ID, Queued}, err
	}
	return Receipt{}, err
}

// withdraw fails a message whose caller has stopped waiting, unless the message already has its result. If the relay
// has had no room for the message, the error says so too.
func (o *Outbox) withdraw(id [16]byte, err error) {
	m := o.find(id)
	if m == nil || m.reported {
		return
	}
	if setback := &m.lane.setback; m.stage == held && setback.lacksRoom() && !lacksRoom(err) {
		err = fmt.Errorf("%w while waiting for room: %w", err, setback.err)
	}
	o.fail(m, err)
}

// awaitTrial waits until the relay has accepted a message that is on trial, or withdraws it.
func (o *Outbox) awaitTrial(ctx context.Context, m *Message) (err error) {
	waitErr := o.awaitReceipt(ctx, m)
	o.update(func() {
		if m.onTrial {
			o.withdraw(m.Frame.ID, waitErr)
			err = m.err
		}
	})
	if err != nil {
		o.awaitErasure(ctx, m)
	}
	return err
}

// awaitReceipt returns nil when a message has had a receipt or has ended.
func (o *Outbox) awaitReceipt(ctx context.Context, m *Message) error {
	w := &waiter{outbox: o, ctx: ctx, m: m}
	inHandler := false // InHandler is expensive, and matters only while the message is held
	for {
		blocked, isHeld := o.obstacleOf(m, inHandler)
		if blocked == nil {
			return nil
		}
		wasInHandler := inHandler
		inHandler = isHeld && o.cfg.InHandler(ctx)
		if inHandler && !wasInHandler {
			continue
		}
		if err := w.sleep(blocked, inHandler); err != nil {
			return err
		}
	}
}

// obstacleOf returns what a message has to wait for until its first receipt, or nil.
func (o *Outbox) obstacleOf(m *Message, inHandler bool) (blocked *obstacle, isHeld bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	switch {
	case m.best > Queued, m.reported, m.stage == absent:
		return nil, false
	case m.stage != held || !inHandler:
		return &obstacle{changed: m.changed.Next()}, m.stage == held
	case m.lane.setback.lacksRoom():
		return &obstacle{changed: m.lane.changed.Next(), noRoom: m.lane.setback.err}, true
	}
	return &obstacle{changed: m.lane.changed.Next()}, true
}
