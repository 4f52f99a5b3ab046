package delivery

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/relay/internal/ledger"
	"github.com/sotto-relay/sotto/relay/internal/pool"
	"github.com/sotto-relay/sotto/relay/internal/sendq"
	"github.com/sotto-relay/sotto/relay/internal/standby"
	"github.com/sotto-relay/sotto/relay/msg"
)

// A Conn is the connection behind a Session. Its methods are called from any goroutine, possibly
// under locks, and must not block.
type Conn interface {
	Limited(limit string)
	Notify(n msg.Notice, f *sendq.Flusher)
	Observes(*msg.Message) bool               // see relay.Observer
	RoleChanged(primary bool) (notice []byte) // see standby.Session
	End(error)
	Ended() <-chan struct{}
}

// A Session receives the messages for one address. Address and WatchAcks may be called from any
// goroutine, the other methods only from one at a time.
type Session struct {
	// Quota applies to messages that return from the queue to the inbox. It must be set before
	// Attach.
	Quota *Quota

	router  *Router
	conn    Conn
	queue   *sendq.Queue
	flusher *sendq.Flusher

	recipient    atomic.Pointer[recipient]
	formerReader atomic.Pointer[backlogReader] // formerReader reads the inbox of the address that the session has left.
	readerDone   atomic.Pointer[chan struct{}] // readerDone belongs to the session's newest reader, if the inbox is shared.
	worker       atomic.Pointer[pool.Worker]
	standing     standing // guarded by the recipient's lock

	mu       sync.Mutex
	ackTimer *time.Timer // runs storeUnacked
	closing  bool
}

// Init prepares a session without an address.
func (s *Session) Init(r *Router, conn Conn, queue *sendq.Queue, flusher *sendq.Flusher) {
	s.router, s.conn, s.queue, s.flusher = r, conn, queue, flusher
}

// Address returns the session's address, if it has or had one.
func (s *Session) Address() (a msg.Address, ok bool) {
	if rc := s.recipient.Load(); rc != nil {
		return rc.addr, true
	}
	return a, false
}

// MayMove returns the refusal that c would get now, before the session gives up its address for it.
// Attach may still refuse it.
func (s *Session) MayMove(c *Claim) error {
	if next := s.router.recipients.find(c.Address); next != nil {
		next.mu.Lock()
		refusal := next.contest(s, c)
		next.mu.Unlock()
		if refusal != nil {
			return refusal
		}
	}
	c.counted = true
	return nil
}

// Vacate gives up the session's address, in order to claim another.
func (s *Session) Vacate() {
	rc := s.recipient.Load()
	rc.vacate(s)
	s.router.sessionLeft(rc)
	s.recipient.Store(nil)
}

// Attach gives an address to a session that has none. On success it calls attached, then informs
// the Remote and closes the session that was replaced. The caller holds the session's flusher.
func (s *Session) Attach(c *Claim, attached func()) error {
	rc := s.router.recipients.acquire(c.Address)
	replaced, err := rc.attach(s, c)
	if err != nil {
		s.router.sessionLeft(rc) // the Remote may have been told that it comes
		return err
	}
	if !c.Granted {
		rc.evictWeaker(s, c.Strength)
	}
	s.recipient.Store(rc)
	attached()
	if remote := s.router.config.Remote(); remote != nil && (!c.Secondary || c.Standby != standby.None && rc.hasReceiver()) {
		remote.Came(rc.addr)
	}
	if replaced != nil {
		replaced.conn.End(Replaced())
	}
	return nil
}

// Strengthen sets the strength of an attached session, and closes the weaker ones at its address.
func (s *Session) Strengthen(strength uint8) { s.recipient.Load().evictWeaker(s, strength) }

// Close halts the queue, stores the messages left in it, and releases the address.
func (s *Session) Close() {
	s.mu.Lock()
	s.closing = true
	if s.ackTimer != nil {
		s.ackTimer.Stop()
	}
	s.mu.Unlock()
	rc := s.recipient.Load()
	if rc == nil {
		s.queue.Halt()
		return
	}
	if w := s.Worker(); w != nil {
		w.Close()
	}
	rc.detach(s)
	s.router.sessionLeft(rc)
}

// Acknowledge records that the peer has received a message. If proof is not empty, the sender is
// notified.
func (s *Session) Acknowledge(from msg.Address, id msg.ID, proof []byte) {
	rc := s.recipient.Load()
	if rc == nil {
		return
	}
	if w := s.Worker(); w != nil {
		w.Acknowledge(from, id, proof)
		return
	}
	found, flush := s.queue.Acknowledge(from, id)
	if !found {
		var seq uint64
		if seq, found = s.queue.Entries().Unskip(from, id); seq != 0 {
			rc.deleteDelivered(seq)
		}
	}
	if found && len(proof) > 0 {
		s.router.Notify(from, msg.Notice{Kind: msg.NoticeAcknowledged, Peer: rc.addr, ID: id, Proof: proof}, s.flusher)
	}
	if flush {
		s.flusher.Schedule(s.queue)
	}
}

// Skip leaves an unacknowledged message in the inbox for another session.
func (s *Session) Skip(from msg.Address, id msg.ID) {
	rc := s.recipient.Load()
	if rc == nil {
		return
	}
	if w := s.Worker(); w != nil {
		w.Skip(from, id)
		return
	}
	if s.flusher.Hold() {
		defer s.flusher.Release()
	}
	var flush, wasStored bool
	rc.storeCopies(s, func() []sendq.Leftover {
		var skipped sendq.Skipped
		skipped, flush = s.queue.Skip(from, id)
		if skipped.Seq != 0 {
			rc.noteSkipped(skipped.Seq, skipped.From, skipped.Size)
		}
		wasStored = len(skipped.Unstored) == 0 && s.queue.Entries().HasSkipped(from, id)
		return skipped.Unstored
	})
	if wasStored {
		rc.announceKept()
	}
	if flush {
		s.flusher.Schedule(s.queue)
	}
}

// WatchAcks starts the timer after which copies of unacknowledged messages are stored.
func (s *Session) WatchAcks() {
	if s.router.config.Inbox != nil && s.Worker() == nil {
		s.setAckTimer(s.router.config.AckTimeout)
	}
}

func (s *Session) setAckTimer(d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.closing:
	case s.ackTimer == nil:
		s.ackTimer = time.AfterFunc(d, s.storeUnacked)
	default:
		s.ackTimer.Reset(d)
	}
}

func (s *Session) storeUnacked() {
	config := &s.router.config
	if !config.Tasks.Begin() {
		return
	}
	defer config.Tasks.End()
	next := time.Now()
	if rc := s.recipient.Load(); rc != nil { // otherwise Attach is still running
		rc.storeCopies(s, func() (overdue []sendq.Leftover) {
			if rc.flow.phase == live { // otherwise the copies would follow newer, unread entries
				overdue, next = s.queue.CopyUnacked(time.Now().Add(-config.AckTimeout))
			}
			return overdue
		})
	}
	if !next.IsZero() {
		s.setAckTimer(time.Until(next.Add(config.AckTimeout)))
	}
}

// greet queues the claim's greeting, and reports whether the queue must be flushed.
func (s *Session) greet(c *Claim) (flush bool) {
	return len(c.Greeting) > 0 && s.queue.PushControl(c.Kind, c.Greeting) == sendq.NeedsFlush
}

// observe queues a copy of e if the session wants one, and reports whether it did.
func (s *Session) observe(e *envelope) bool {
	flags := e.Flags // Observes may change them for the copy
	observed := s.conn.Observes(e.Message) && s.pushCopy(e)
	e.Flags = flags
	return observed
}

// pushCopy queues a copy of e, and reports whether there was room for it.
func (s *Session) pushCopy(e *envelope) bool {
	result := s.queue.PushCopy(e.Message)
	switch result {
	case sendq.NeedsFlush:
		e.origin.Flusher.Schedule(s.queue)
	case sendq.Full:
		s.router.config.Ledger.Move(ledger.New, ledger.DroppedSlow, 1)
	}
	return result.OK()
}
