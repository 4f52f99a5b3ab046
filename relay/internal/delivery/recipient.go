package delivery

import (
	"slices"
	"sync"
	"sync/atomic"

	"golang.org/x/time/rate"

	"github.com/sotto-relay/sotto/internal/chans"
	"github.com/sotto-relay/sotto/relay/internal/sendq"
	"github.com/sotto-relay/sotto/relay/msg"
)

// A recipient is where all messages for one address meet. It exists while the address has a
// session, a watcher or a message in flight.
type recipient struct {
	router  *Router
	addr    msg.Address
	refs    int32       // guarded by the table
	removed atomic.Bool // removed is set when it has left the table, to which it never returns.

	// order is held for reading while a new message is put into the inbox, and for writing while
	// older ones return there from a queue.
	order sync.RWMutex

	mu          sync.Mutex
	flow        flow
	consumer    *Session   // the session that consumes the inbox; nil if offline
	sharers     []*Session // get copies, and succeed the consumer in this order
	secondaries []*Session // get the copies that they ask for
	takeovers   *rate.Limiter
	reader      *backlogReader  // the newest one that is running, or nil
	wake        chan struct{}   // signals a change of flow to the running backlog reader
	watchers    []chan struct{} // see Router.Watch
	skipped     *skippedEntries // the entries that the consumer has skipped; nil if there are none
	duplicates  duplicateQueue
}

func (rc *recipient) retain()        { rc.router.recipients.acquire(rc.addr) }
func (rc *recipient) release()       { rc.router.recipients.release(rc) }
func (rc *recipient) hasInbox() bool { return rc.router.config.Inbox != nil }

func (rc *recipient) online() bool {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	return rc.consumer != nil
}

func (rc *recipient) sessions() (consumer *Session, others []*Session) {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	return rc.consumer, slices.Concat(rc.sharers, rc.secondaries)
}

// isLive reports whether messages go straight to a session. The caller holds mu.
func (rc *recipient) isLive() bool { return rc.consumer != nil && rc.flow.phase == live }

// takesNow reports whether e may go straight to a session. An ephemeral message cannot wait in the inbox, and other
// senders' letters may keep the inbox from ever being empty. It therefore overtakes stored letters. A worker takes only
// stored letters. The caller holds mu.
func (rc *recipient) takesNow(e *envelope) bool {
	return rc.isLive() || e.Ephemeral && rc.consumer != nil && !rc.consumer.isWorker()
}

// An offerResult says whether the consuming session took a message, or why not.
type offerResult uint8

const (
	accepted offerResult = iota
	// The message cannot be delivered now: there is no session; the session has a backlog, is closing or is unproven;
	// or the message is out of turn.
	unavailable
	overflow   // its queue is full
	unfit      // it cannot read this message
	storeFirst // the message must pass through the inbox
)

// offer queues e for the consuming session, if the order of messages allows it. The first offer of a
// message also copies it to the other sessions.
func (rc *recipient) offer(e *envelope) offerResult {
	rc.mu.Lock()
	if !e.offered && (len(rc.sharers)+len(rc.secondaries) > 0 || rc.consumer.isYielding()) {
		rc.mu.Unlock()
		rc.copyToOthers(e)
		rc.mu.Lock()
	}
	e.offered = true
	// After is checked under the lock, since the predecessor's failure may be what has ended the backlog.
	if !rc.takesNow(e) || e.After.Failed() {
		rc.mu.Unlock()
		return unavailable
	}
	if e.StoreFirst && !e.Ephemeral && rc.hasInbox() {
		rc.mu.Unlock()
		return storeFirst
	}
	queue := rc.consumer.queue
	result := queue.PushDirect(e.Message, e.meta)
	rc.mu.Unlock()
	switch result {
	case sendq.Pushed:
		return accepted
	case sendq.NeedsFlush:
		e.origin.Flusher.Schedule(queue)
		return accepted
	case sendq.Full:
		return overflow
	case sendq.Unfit:
		return unfit
	}
	return unavailable
}

// copyToOthers queues copies of e for the sessions that share the address, and for the secondary
// sessions that want one. It reports whether a secondary session took it.
//
// A yielding consumer counts as secondary for a message that it does not select. If it took the message itself and
// skipped it, later messages could overtake it. A worker counts as secondary in either role.
func (rc *recipient) copyToOthers(e *envelope) (observed bool) {
	if f := e.origin.Flusher; f.Hold() {
		defer f.Release()
	}
	rc.mu.Lock()
	defer rc.mu.Unlock()
	for _, s := range rc.sharers {
		if !e.SecondaryOnly && s.pushCopy(e) {
			e.meta.Shared = true
		}
	}
	for _, s := range rc.secondaries {
		if s.observe(e) {
			observed = true
		}
	}
	if s := rc.consumer; s.isWorker() && s.observe(e) {
		observed = true
	}
	if s := rc.consumer; s.isYielding() && !e.SecondaryOnly && !s.queue.Fits(e.Message) {
		s.observe(e)
	}
	return observed
}

// beginPut registers the put of a new message. If it is ordered, later messages follow it into the
// inbox, and earlier ones that are still queued go there first.
func (rc *recipient) beginPut(ordered bool) {
	rc.mu.Lock()
	if !ordered || !rc.isLive() {
		rc.flow.inFlight++
		if ordered {
			rc.flow.divert()
		}
		rc.mu.Unlock()
		return
	}
	rc.mu.Unlock()

	rc.order.Lock()
	defer rc.order.Unlock()
	rc.mu.Lock()
	s, wasLive := rc.consumer, rc.isLive()
	rc.flow.divert()
	rc.flow.inFlight++ // Count the put before the spilled messages can land and end the backlog.
	var left []sendq.Leftover
	if wasLive {
		left = s.queue.Spill()
		if rc.flow.inFlight += len(left); rc.flow.inFlight == 1 {
			rc.flow.phase = tentative
		}
		rc.ensureReader()
	}
	rc.mu.Unlock()
	rc.putBack(s, left)
}

// endPut ends one unit of flow.inFlight, which stored the entry seq, or nothing if seq is zero. An
// ordered entry is delivered to the current session; any other waits for the next one.
func (rc *recipient) endPut(seq uint64, ordered bool) { rc.endPutFrom(nil, seq, ordered) }

// endPutFrom is endPut for a new message.
func (rc *recipient) endPutFrom(sender Sender, seq uint64, ordered bool) {
	rc.mu.Lock()
	rc.flow.landed(seq)
	online := rc.consumer != nil
	hasReceiver := rc.consumer.isReceiver()
	if online && ordered && rc.flow.phase != live {
		rc.ensureReader()
	}
	chans.Signal(rc.wake)
	if seq != 0 {
		for _, w := range rc.watchers {
			chans.Signal(w)
		}
	}
	rc.mu.Unlock()
	if seq != 0 && !online {
		rc.router.Unattended(rc.addr, sender)
	}
	if seq != 0 && !hasReceiver {
		rc.announceKept()
	}
}
