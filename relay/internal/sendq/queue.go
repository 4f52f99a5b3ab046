// Package sendq implements the send queue of a connection, which the relay's limits call its
// outbox.
//
// Pushing never blocks. Whoever pushes to an idle queue gets [NeedsFlush] and must have it flushed,
// usually through a [Flusher]. So does whoever makes it half full before that has happened.
// An idle queue has neither a goroutine nor a buffer.
//
// A queue keeps each direct message until it has been written or, if the peer acknowledges
// messages, acknowledged. Until then the message can be taken back as a [Leftover] and stored. The
// package never uses the inbox itself; [Entries] tells the caller what to delete there.
//
// Messages for endpoints wait apart from all others, in a fair queue; see [Queue.PushFair]. The two
// take turns on the connection.
//
// Each queue has one lock. Only the [Encoder], the budget and the functions of [Options] are called
// while it is held.
//
// # Writing
//
// Small messages lie back to back in one buffer, and a slot describes each. The slot has everything
// that is needed to store its message, which is how a message outlives its connection.
//
// A flush is one non-blocking write, made when the sender's connection has no more input to handle.
// What the socket does not accept is left to a goroutine, which ends when the queue is empty. So no
// reader waits for another connection's socket, and a burst costs one system call.
//
// Replies pass a full window, so that a client whose handler waits for a receipt gets it.
//
// # The fair queue
//
// A message is copied once, into a pooled buffer, so nothing is allocated in a steady state. When the
// queue is full, the longest lane loses its newest message: a receiver discards what follows a gap, so
// dropping the oldest would waste the rest. Bounces and the mesh's endpoint queries use this queue too,
// because as replies they could exceed ControlBytes or wait behind a link's letters.
package sendq

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/internal/budget"
	"github.com/sotto-relay/sotto/internal/chans"
	"github.com/sotto-relay/sotto/relay/internal/ledger"
	"github.com/sotto-relay/sotto/relay/msg"
	"github.com/sotto-relay/sotto/transport"
)

// An Encoder converts messages to a wire format. See relay.Dialect.
type Encoder interface {
	Render(buf []byte, form uint8, m *msg.Message) (transport.Kind, []byte, error)
}

// A Config is shared by the queues of one dialect, and must not change.
type Config struct {
	Encoder Encoder
	Ledger  *ledger.Ledger
	Budget  *budget.Budget

	Messages, Bytes int // limits on all that is queued
	ControlBytes    int // limit on queued replies
	FairBytes       int // limit on the memory of the fair queue

	WindowMessages, WindowBytes int // limits on unacknowledged messages

	WriteTimeout time.Duration
	Start        time.Time // Start is the time from which Meta.Received counts.
}

// A Queue holds what waits to be written to one connection. After Init, it is safe for concurrent
// use.
type Queue struct {
	writer writer

	// These change only before other connections can reach the queue.
	config *Config
	form   uint8

	crowded atomic.Bool // it has become half full while waiting for its flush; changed under mu

	mu          sync.Mutex
	state       writeState
	stopped     bool // nothing more is accepted, and the writer gives up
	controlOnly bool // only replies are accepted
	unproven    bool // see SetCredit
	shortTurns  bool // see ExpectFair
	fairIsNext  bool // the fair queue has waited for a turn of the slots
	credit      int
	drains      int // calls of Drain that have not been ended
	maxMessage  int // see Options
	selects     func(*msg.Message) bool
	announce    func(int) []byte
	stamp       func([]byte, time.Time) []byte

	// A slot moves from pending to writing, and from there into the window if it has to be
	// acknowledged. The writer reads writing and written without the lock; others may change
	// only the class, copy, acked and skipped fields of those slots.
	pending *batch // nil if empty
	writing *batch // nil if empty
	written int    // number of slots of writing that have been written
	turnEnd int    // the slot of writing before which the current turn ends
	window  window

	fair *fairQueue // nil if empty

	usage   usage // usage covers pending and the unwritten part of writing.
	charge  charge
	entries Entries
	gaps    *gaps // nil if there are none
	tally   tally

	changed chans.Event      // changed wakes waitWhile.
	waiters [2]chan struct{} // waiters is indexed by Waiter; see Progress.
	waiting [2]int32         // the calls of Progress that EndProgress has not matched
}

// Init prepares a queue that writes to conn.
func (q *Queue) Init(conn transport.Conn, config *Config, owner Owner) {
	q.writer = writer{queue: q, conn: conn, owner: owner, timeout: config.WriteTimeout}
	q.config, q.charge.budget = config, config.Budget
	q.entries.queue = q
}

// SetConfig switches the queue to another dialect of the same server.
func (q *Queue) SetConfig(config *Config) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.config = config
}

// SetForm sets the form that is passed to the Encoder.
func (q *Queue) SetForm(form uint8) { q.form = form }

// Options describe how a peer receives direct messages. See the same fields of relay.Claim.
type Options struct {
	Acks         bool
	MessageBytes int
	Selects      func(*msg.Message) bool
	Announce     func(bytes int) []byte
	Stamp        func(buf []byte, accepted time.Time) []byte
}

// SetOptions applies o to the messages that follow.
func (q *Queue) SetOptions(o Options) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.window.enabled = o.Acks
	q.window.maxMessages, q.window.maxBytes = q.config.WindowMessages, q.config.WindowBytes
	q.maxMessage, q.selects, q.announce, q.stamp = o.MessageBytes, o.Selects, o.Announce, o.Stamp
}

// SetCredit sets whether the peer's network address is unproven. An unproven peer is sent no inbox
// entries, and at most credit bytes of anything else.
func (q *Queue) SetCredit(unproven bool, credit int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.unproven, q.credit = unproven, credit
	q.wakeWaiters()
}

// AddCredit allows n more bytes for an unproven peer.
func (q *Queue) AddCredit(n int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.credit += n
	q.wakeWaiters()
}

// A Status is a snapshot of a queue.
type Status struct {
	Messages, Bytes   int  // These count what has not been written yet.
	WildcardBytes     int  // the part of Bytes in publications that give way to other messages
	HeldBytes         int  // HeldBytes is what the peer must read or acknowledge to free the memory budget.
	PageBytes         int  // the part of HeldBytes in pages that have a budget.Hold
	HalfFull          bool // HalfFull is judged by the number of messages.
	HasGaps           bool // publications have been lost since the queue was last empty
	RepliesBacklogged bool // they use over a quarter of their limit
	Acks, Unproven    bool
	Stopped           bool
}

// Status returns a snapshot of the queue.
func (q *Queue) Status() Status {
	q.mu.Lock()
	defer q.mu.Unlock()
	return Status{
		Messages: q.usage.slots, Bytes: q.usage.bytes, HeldBytes: q.usage.bytes + q.window.excess() + q.fair.held(),
		PageBytes: q.usage.heldPages,
		HalfFull:  2*q.usage.slots >= q.config.Messages, RepliesBacklogged: 4*q.usage.control > q.config.ControlBytes,
		Acks: q.window.enabled, Unproven: q.unproven, Stopped: q.stopped,
		WildcardBytes: q.usage.wildcardBytes, HasGaps: q.gaps != nil,
	}
}

// Entries returns the record of the queue's messages that are also in the inbox.
func (q *Queue) Entries() *Entries { return &q.entries }

// A Waiter is one of the goroutines that feed a queue as fast as its peer reads.
type Waiter int

const (
	BacklogWaiter Waiter = iota
	ReplayWaiter
)

// Progress returns the channel on which w is signaled, until EndProgress, whenever something has been
// written or acknowledged, or a push might succeed for another reason.
func (q *Queue) Progress(w Waiter) <-chan struct{} {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.waiting[w]++; q.waiters[w] == nil {
		q.waiters[w] = make(chan struct{}, 1)
	}
	return q.waiters[w]
}

// EndProgress matches one call of Progress. After the last, the channel is freed.
func (q *Queue) EndProgress(w Waiter) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.waiting[w]--; q.waiting[w] == 0 {
		q.waiters[w] = nil
	}
}

func (q *Queue) wakeWaiters() {
	q.changed.Fire()
	for _, c := range &q.waiters {
		if c != nil {
			chans.Signal(c)
		}
	}
}

// Flush starts writing after a push has returned NeedsFlush, and brings the ledger up to date. It does
// not block.
func (q *Queue) Flush() { q.writer.flush() }

// WaitWritten waits until nothing is left to write, writing has failed, or ctx is done.
func (q *Queue) WaitWritten(ctx context.Context) {
	q.waitWhile(ctx, func() bool {
		return q.state == active || q.state == scheduled && !q.stopped && q.usage.slots > 0
	})
}

// WaitAcknowledged waits until the window is empty, the queue is stopped, or ctx is done.
func (q *Queue) WaitAcknowledged(ctx context.Context) {
	q.waitWhile(ctx, func() bool { return q.window.messages > 0 && !q.stopped })
}

func (q *Queue) waitWhile(ctx context.Context, condition func() bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for condition() && ctx.Err() == nil {
		changed := q.changed.Next()
		q.mu.Unlock()
		_ = chans.Await(ctx, changed)
		q.mu.Lock()
	}
}

// Stop makes the queue refuse all pushes. It does not interrupt a write in progress.
func (q *Queue) Stop() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.stopped = true
	q.tally.post(q.config.Ledger)
	if q.state != active {
		q.setIdle()
	}
}

func (q *Queue) setIdle() {
	q.state = idle
	q.wakeWaiters()
}

// finish ends a slot that has been written and, if required, acknowledged. The result is that of
// recordDelivery.
func (q *Queue) finish(s *slot) (delivered int) {
	delivered = q.recordDelivery(s)
	if s.shared != nil {
		s.shared.release()
		s.shared = nil
	}
	s.class = finished
	return delivered
}

// recordDelivery notes that the peer has the message of a slot. It returns 1 if the slot was the only
// place where the relay held it, and otherwise 0.
func (q *Queue) recordDelivery(s *slot) (delivered int) {
	switch {
	case s.skipped: // the inbox has it
	case s.isDirect() && s.seq != 0:
		q.entries.queued--
		q.entries.delivered = append(q.entries.delivered, s.seq)
	case s.isDirect() && s.copy != nil:
		if s.copy.refused() {
			delivered = 1
		}
		q.entries.slotEnded(s.copy, Written)
	case s.isDirect() || s.isPublished():
		delivered = 1
	}
	return delivered
}
