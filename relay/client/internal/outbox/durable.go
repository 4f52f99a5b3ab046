package outbox

import (
	"container/list"
	"errors"
	"fmt"
	"math"
	"time"

	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/internal/wire/cause"
)

// With Config.Durable, the letters in the journal are stored before they are delivered, and are held for as long as the relay
// refuses them for a cause that may pass (spec native.md, "Durable letters").

const (
	// maxRoomPause is the longest pause between two attempts to find room in an inbox.
	maxRoomPause = 30 * time.Second

	// maxHeldAboutGroups limits the letters about groups that wait for room at one recipient.
	maxHeldAboutGroups = 64
)

// durableRetry never gives up. A letter ends at its deadline or after RetryTime.
var durableRetry = retry.Policy{
	Timeout:     math.MaxInt64,
	IsTemporary: func(err error) bool { return errors.Is(err, cause.ErrTemporary) },
}

// IsDurable reports whether Config.Durable applies to a message.
func (o *Outbox) IsDurable(m *Message) bool { return o.cfg.Durable && o.belongsInJournal(m) }

// applyDurable is called before a message is added.
func (o *Outbox) applyDurable(m *Message) {
	if o.IsDurable(m) {
		m.durable = true
		m.Until = max(m.Until, Stored)
	}
}

func (o *Outbox) retryPolicy(m *Message) retry.Policy {
	if m.durable {
		return durableRetry
	}
	return o.cfg.Retry
}

// awaitRoom handles the refusal of a durable message for lack of room.
func (o *Outbox) awaitRoom(e *list.Element, err error) {
	m, now := e.Value.(*Message), time.Now()
	l := m.lane
	switch {
	case m.stage == queued, m.stage == held: // the refusal is about an earlier attempt
	case m.stage == kept && m.best == Stored: // it was evicted, and sending it again would evict another
		o.fail(e, err)
	case m.hasCaller():
		l.wasFull = true
		o.fail(e, err)
	default:
		l.endOutage()
		l.wasFull = true
		l.wantsRoom = err
		l.retryAt = now.Add(min(max(now.Sub(l.progress)/10, retryInterval), maxRoomPause))
		o.holdRefused(m, err)
		o.noteWait(m, err)
	}
}

// noteWait tells Config.Waiting of the first refusal of a lane's wait.
func (o *Outbox) noteWait(m *Message, err error) {
	if m.durable && !m.lane.isWaiting && o.cfg.Waiting != nil {
		m.lane.isWaiting = true
		o.notes = append(o.notes, func() { o.cfg.Waiting(m.To, err) })
	}
}

// watchQuota notes whether the relay might refuse the lane's next letter. The relay reports a letter as read
// before it has deleted it, so a lane keeps some distance from the quota while its recipient is reading.
func (l *lane) watchQuota(quota Load) {
	if l.reading {
		quota.Messages -= min(quota.Messages/4, readerWindow.Messages)
		quota.Bytes -= min(quota.Bytes/4, readerWindow.Bytes)
	}
	l.nearQuota = l.load.Messages > quota.Messages || l.load.Bytes > quota.Bytes
}

// watchCatchUp forgets a refusal once the recipient has read nearly all letters of the lane.
func (l *lane) watchCatchUp(quota Load) {
	if l.wasFull && l.refusal() == nil && l.load.Messages <= min(backlogWindow.Messages, quota.Messages/4) {
		l.wasFull = false
		l.isWaiting = false
	}
}

// sendsSingly reports whether the lane waits for each receipt. A refused letter is overtaken only if its recipient makes room.
func (l *lane) sendsSingly() bool { return l.wasFull || l.nearQuota || l.hasOlder && l.reading }

// mustHoldDurable is mustHold for a durable message. One that the relay has had before needs no more room.
func (m *Message) mustHoldDurable() bool {
	l := m.lane
	if m.isResealed() { // it replaces its unreadable copy, and so may make the room that a held one waits for
		return l.outage.Ongoing()
	}
	return len(l.held) > 0 || l.outage.Ongoing() || l.inFlight > 0 && (l.untried || l.sendsSingly() && m.best == Queued)
}

func (m *Message) followsHeld() bool {
	return !m.isResealed() && len(m.lane.held) > 0 && m.lane.held[0].place < m.place
}

// admitAboutGroup decides about a letter about a group whose recipient has no room. Waiting would hold up the other members.
func (l *lane) admitAboutGroup() error {
	count := 0
	for _, m := range l.held {
		if m.AboutGroup {
			count++
		}
	}
	if count < maxHeldAboutGroups {
		return nil
	}
	return l.refusal()
}

// qualify adds to the failure of a durable message that an earlier transmission may have been handled.
func (m *Message) qualify(err error) error {
	mayHaveArrived := m.transmissions > 1 || m.best > Queued
	isUnknown := err == ErrDeadline && m.transmissions > 0 || errors.Is(err, cause.ErrQuota) && mayHaveArrived
	if !m.durable || !isUnknown {
		return err
	}
	return fmt.Errorf("%w; the outcome is unknown, because the letter may have reached its recipient earlier", err)
}
