package outbox

import (
	"container/list"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client/internal/drain"
)

const (
	unlimited = 1 << 30 // the window of a lane that has met no refusal
	minSweep  = 1024    // lanes
)

// A class tells apart the messages to one destination that must not wait for each other.
type class uint8

const (
	letters   class = iota
	resealed        // each has its own lane, since replacing an unreadable copy may make the room that others wait for
	transient       // publications, controls, and the parts of files, which have their own flow control
	ephemeral       // letters that are of no use later
)

// A laneKey names the messages that stay in order when one of them is sent again.
type laneKey struct {
	to    crypto.PublicKey
	topic string // or the ID of a resealed letter
	class class
}

// A lane holds back the messages with one laneKey that cannot be sent yet. It is guarded by Outbox.mu.
type lane struct {
	key    laneKey
	users  int    // the messages and the waiting senders that refer to it
	places uint64 // given out so far

	open     Load      // the messages that have no receipt on this connection
	inFlight int       // those of them that were passed to the connection
	window   int       // the limit of inFlight: one after a refusal, and one more with each receipt
	held     list.List // of *Message, oldest first
	isDue    bool      // it is in Outbox.due

	// The messages up to this place have waited through a whole outage, and get only one attempt of their own. A policy may be
	// refusing some of them on purpose.
	lastChance uint64

	unwritten list.List // of *Message, oldest first; see latewrite.go

	setback setback
	block   drain.Block // tells Flush and Close of the setback
	backlog backlog     // only of class letters

	turn    chan struct{} // see waiter; nil until a sender has to wait
	changed event
}

// mustHold reports whether a queued message has to wait in the lane.
func (l *lane) mustHold(m *Message) bool { return l.held.Len() > 0 || !l.maySend(m) }

// maySend reports whether the lane's oldest unsent message may be sent. One that was refused before goes alone, since a relay
// keeps a message from overtaking only once. So do those to a crowded inbox, since not every store and mesh does that at all.
func (l *lane) maySend(m *Message) bool {
	if l.setback.pause != nil {
		return false
	}
	return l.inFlight == 0 || l.inFlight < l.window && m.refusal == notRefused && !l.backlog.isCrowded()
}

func (l *lane) mayResend() bool { return l.held.Len() > 0 && l.maySend(l.firstHeld()) }

func (l *lane) firstHeld() *Message { return l.held.Front().Value.(*Message) }

// addHeld passes only the messages that were in flight together with m: a queued one goes last, and a refused one near the front.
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

// review is called whenever a lane has changed. It wakes those who may now go on, and forgets a lane that has nothing to tell.
func (o *Outbox) review(l *lane) {
	if l.open.Messages == 0 {
		o.endSetback(l)
	}
	if !l.isDue && l.mayResend() {
		l.isDue = true
		o.due = append(o.due, l)
		o.signal()
	}
	l.changed.fire()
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

// sweepLanes forgets the backlogs of recipients that have had no letter for a while, each time that the lanes have doubled.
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
