package outbox

import (
	"context"
	"errors"
	"time"
)

// This file decides whether a new message is added, or what it has to wait for.

// maxHeldAboutGroups limits the letters about groups that wait for room at one recipient.
const maxHeldAboutGroups = 64

// ErrDuplicate is the error for a message that is not Keyed, and has the ID of a pending one.
var ErrDuplicate = errors.New("client: a message with this ID is already pending")

// Enqueue waits for room and adds a message. If the message must be in the journal before it is sent, Enqueue also
// waits for that write.
func (o *Outbox) Enqueue(ctx context.Context, m *Message) error {
	m.outcome = newOutcome()
	// EnqueueBatch has already written its messages to the journal, and marked them as ready.
	isRecorded := m.ready
	a := admission{m: m}
	blocked, err := o.tryAdd(&a)
	if blocked != nil {
		err = o.waitToAdd(ctx, &a)
	}
	if err != nil || !a.isAdded {
		return o.awaitWriteIfClosed(ctx, a.joins, err)
	}
	if m.number != 0 && !isRecorded && m.late == nil {
		err = o.record(ctx, m)
		o.recorded(m, err)
	}
	if err != nil || !a.onTrial {
		return err
	}
	return o.awaitTrial(ctx, m)
}

// An admission is the state of one call of Enqueue.
type admission struct {
	m *Message
	// inHandler is set if a letter's handler is waiting for the call.
	inHandler bool
	// joins is the pending message with the same ID, if the call waits for one.
	joins *Message

	// isAdded is set once m is in the Outbox. It stays false if a pending message with the same ID takes the place of m.
	isAdded bool
	// onTrial is set if the call has to wait for the first receipt of m; see progress.onTrial.
	onTrial bool
}

// tryAdd adds a message, or returns the obstacle that it has to wait for.
func (o *Outbox) tryAdd(a *admission) (blocked *obstacle, err error) {
	o.update(func() {
		err = context.Cause(o.life)
		handled := err != nil
		if !handled && a.m.Keyed {
			blocked, handled = o.join(a)
		}
		if handled {
			return
		}
		blocked, err = o.findObstacle(a)
		if blocked != nil || err != nil {
			return
		}
		a.isAdded = true
		a.onTrial = !a.m.Awaited && !o.held.fits(a.m, o.cfg.MaxKept)
		a.m.onTrial = a.onTrial
		o.admit(a.m)
	})
	return blocked, err
}

func (o *Outbox) findObstacle(a *admission) (*obstacle, error) {
	m := a.m
	if o.find(m.Frame.ID) != nil {
		return nil, ErrDuplicate
	}
	if l := o.lanes[m.laneKey()]; l != nil {
		blocked, err := o.findObstacleInLane(l, a)
		if blocked != nil || err != nil {
			return blocked, err
		}
	}
	if !o.pending.fits(m, o.cfg.MaxPending) || !o.makeRoomToKeep(m, a.inHandler) {
		return &obstacle{changed: o.room.Next(), turns: laneAndOutbox}, nil
	}
	return nil, nil
}

func (o *Outbox) findObstacleInLane(l *lane, a *admission) (*obstacle, error) {
	m, setback := a.m, &l.setback
	switch {
	case m.AboutGroup: // waiting would hold up the other members
		if setback.lacksRoom() && l.heldAboutGroups() >= maxHeldAboutGroups {
			return nil, setback.err
		}
		return nil, nil
	case setback.stalled:
		return nil, setback.err
	case setback.lacksRoom():
		return &obstacle{changed: l.changed.Next(), turns: laneOnly, noRoom: setback.err}, nil
	case l.key.class != letters:
		return nil, nil
	}

	// Beyond the limit, letters are sent one at a time, so that no letter is in flight behind a letter that gets refused.
	unread := Load{l.backlog.load.Messages + l.open.Messages, l.backlog.load.Bytes + l.open.Bytes}
	limit := o.quota
	switch until := l.backlog.readingUntil(); {
	case a.inHandler:
	case time.Now().Before(until):
		together, singly := l.backlog.limits(o.quota)
		if !unread.fits(m, singly) {
			return &obstacle{changed: l.changed.Next(), turns: laneOnly, until: until}, nil
		}
		limit = together
	case o.isConnected && setback.err == nil && l.backlog.load.Messages == 0:
		limit = unreserved(o.quota) // the first receipt may show that the recipient is connected
	}
	if !unread.fits(m, limit) && l.open.Messages > 0 {
		return &obstacle{changed: l.changed.Next(), turns: laneOnly}, nil
	}
	return nil, nil
}

func (l *lane) heldAboutGroups() (count int) {
	for e := l.held.Front(); e != nil; e = e.Next() {
		if e.Value.(*Message).AboutGroup {
			count++
		}
	}
	return count
}

// makeRoomToKeep reports whether m fits within MaxKept. To make room, it releases kept messages, beginning with the oldest.
// A message can be released if it is stored and its result has been reported, or if it has been Handed for QuietTime.
// A handler cannot wait for room, so if inHandler is set, any message whose result has been reported can be released.
func (o *Outbox) makeRoomToKeep(m *Message, inHandler bool) bool {
	awaitsRead, now := false, time.Now()
	// The loop ends after the last kept message. Kept messages are mostly the oldest, and a long queue may follow them.
	unseen := o.kept.Messages
	for e := o.all.Front(); unseen > 0 && !o.kept.fits(m, o.cfg.MaxKept); {
		old := e.Value.(*Message)
		e = e.Next()
		if old.stage != kept {
			continue
		}
		unseen--
		switch {
		case old.reported && (old.best == Stored || inHandler), old.isQuiet(now):
			if old.best == Stored && !old.safe {
				o.notes = append(o.notes, o.cfg.Forgets)
			}
			o.release(old)
		case old.best == Stored:
			awaitsRead = true
		}
	}
	fits := o.kept.fits(m, o.cfg.MaxKept)
	if !fits && awaitsRead {
		o.notes = append(o.notes, o.cfg.KeptFull)
	}
	return fits
}

// admit appends a new message. A message that belongs in the journal gets a number there. It is not sent until it has been
// written, unless maySendFirst allows that.
func (o *Outbox) admit(m *Message) {
	if o.belongsInJournal(m) && !m.ready {
		m.number = o.journal.Next()
	} else {
		m.ready = true
	}
	o.append(m)
	if !m.ready && o.maySendFirst(m) {
		o.postponeWrite(m)
	}
}

func (o *Outbox) append(m *Message) {
	e := o.all.PushBack(m)
	o.byID[m.Frame.ID] = e
	m.lane = o.useLane(m.laneKey())
	m.lane.places++
	m.place = m.lane.places
	o.setStage(m, queued)
	o.track(m)
	if o.unsent == nil {
		o.unsent = e
	}
	end, _ := m.end()
	o.expireAt(end)
	o.signal()
}
