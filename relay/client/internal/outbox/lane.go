package outbox

import (
	"container/list"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/chans"
	"github.com/sotto-relay/sotto/relay/client/internal/drain"
)

const (
	// unlimited is the window of a lane that has met no refusal.
	unlimited = 1 << 30
	// minSweep is the number of lanes below which sweepLanes does nothing.
	minSweep = 1024
)

// A class separates messages that go to the same destination, but must not wait for each other.
type class uint8

const (
	letters class = iota
	// Each resealed letter has its own lane, since replacing the unreadable copy may make the room that other letters wait for.
	resealed
	// Publications, controls and the parts of files are transient. They have their own flow control.
	transient
	// Ephemeral letters are of no use later, so they are not sent again after a refusal.
	ephemeral
)

// A laneKey identifies a lane. The messages with the same laneKey stay in order when one of them is sent again.
type laneKey struct {
	to crypto.PublicKey
	// topic is the topic of a publication, or the ID of a resealed letter.
	topic string
	class class
}

// A lane holds back the messages with one laneKey that cannot be sent yet. It is guarded by Outbox.mu.
type lane struct {
	key laneKey
	// users counts the messages and the waiting senders that refer to the lane.
	users int
	// places counts the messages that were ever added to the lane. Each gets the next number as its place.
	places uint64

	// open counts the messages that have no receipt on this connection.
	open Load
	// inFlight is how many of the open messages were passed to the connection.
	inFlight int
	// window limits inFlight. It drops to one at a refusal, and grows by one with each receipt.
	window int
	// held lists each *Message that waits in the lane, oldest first.
	held list.List
	// isDue is set while the lane is in Outbox.due.
	isDue bool

	// The messages up to this place have waited through a whole outage, so they are not retried. Each still gets one
	// attempt, because a policy may be refusing only some of them, on purpose.
	lastChance uint64

	// unwritten lists each *Message whose late write has not finished, oldest first; see latewrite.go.
	unwritten list.List

	setback setback
	// block tells Flush and Close of the setback.
	block drain.Block
	// backlog is used only in the lanes of class letters.
	backlog backlog

	// turn orders the senders that wait for the lane; see waiter. It is nil until a sender has to wait.
	turn chan struct{}
	// changed fires when a waiting sender may be able to go on.
	changed chans.Event
}

// mustHold reports whether a queued message has to wait in the lane.
func (l *lane) mustHold(m *Message) bool { return l.held.Len() > 0 || !l.maySend(m) }

// maySend reports whether m, the lane's oldest unsent message, may be sent. A message that was refused before is sent
// alone, since a relay stops a message from overtaking only once. Messages to a crowded inbox are sent alone too,
// since some stores and meshes do not prevent overtaking at all.
func (l *lane) maySend(m *Message) bool {
	if l.setback.pause != nil {
		return false
	}
	return l.inFlight == 0 || l.inFlight < l.window && m.refusal == notRefused && !l.backlog.isCrowded()
}

func (l *lane) mayResend() bool { return l.held.Len() > 0 && l.maySend(l.firstHeld()) }

func (l *lane) firstHeld() *Message { return l.held.Front().Value.(*Message) }

// addHeld inserts m into held, in the order of places. The search is short: a queued message goes last, and a refused
// message goes near the front, behind only the messages that were in flight together with it.
func (l *lane) addHeld(m *Message) {
	if last := l.held.Back(); last == nil || last.Value.(*Message).place < m.place {
		m.heldAt = l.held.PushBack(m)
		return
	}
	next := l.held.Front()
	for next.Value.(*Message).place < m.place {
		next = next.Next()
	}
	m.heldAt = l.held.InsertBefore(m, next)
}

func (l *lane) removeHeld(m *Message) {
	l.held.Remove(m.heldAt)
	m.heldAt = nil
}

// useLane returns a lane that lasts until leaveLane is called.
func (o *Outbox) useLane(key laneKey) *lane {
	l := o.lanes[key]
	if l == nil {
		o.sweepLanes()
		l = &lane{key: key, window: unlimited}
		o.lanes[key] = l
	}
	l.users++
	return l
}

func (o *Outbox) leaveLane(l *lane) {
	l.users--
	o.review(l)
}

// review is called whenever a lane has changed. It wakes the goroutines that may now proceed, and deletes the lane if
// it has no users and no backlog.
func (o *Outbox) review(l *lane) {
	if l.open.Messages == 0 {
		o.endSetback(l)
	}
	if !l.isDue && l.mayResend() {
		l.isDue = true
		o.due = append(o.due, l)
		o.signal()
	}
	l.changed.Fire()
	if l.users == 0 && l.backlog.load.Messages == 0 && !l.backlog.uncounted {
		delete(o.lanes, l.key)
	}
}

// nextHeld returns a held message that may be sent, or nil.
func (o *Outbox) nextHeld() *Message {
	for len(o.due) > 0 {
		l := o.due[0]
		if l.mayResend() {
			return l.firstHeld()
		}
		l.isDue = false
		o.due = o.due[1:]
	}
	return nil
}

// sweepLanes deletes the lanes that have no users and have had no letter for a while. Their backlogs are forgotten.
// It does this each time that the number of lanes has doubled.
func (o *Outbox) sweepLanes() {
	if len(o.lanes) < max(o.sweepAt, minSweep) {
		return
	}
	for key, l := range o.lanes {
		if l.users == 0 && time.Since(l.backlog.addedAt) > readingTime && !l.backlog.isCrowded() {
			delete(o.lanes, key)
		}
	}
	o.sweepAt = 2 * len(o.lanes)
}
