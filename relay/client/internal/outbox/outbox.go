// Package outbox keeps a client's outgoing messages, in order, until the relay or the recipient
// has them for good. It does no network I/O and no cryptography: a session takes messages with
// Outbox.Next and reports their receipts.
//
// A sender that is ahead of its recipient waits before its letter is queued, not after. A letter from a
// handler therefore never stands behind thousands of others, and can use room that they may not (spec
// native.md, "Flow control"). A handler's wait is limited, because it delays the letters of other senders.
//
// Only setStage moves a letter from one stage to another. A batch of letters is one record of the Store, so it needs one
// write with any inbox.State. After a temporary refusal, the outbox keeps a retry.Outage for that recipient or topic.
//
// Config.Durable is a mode of the outbox, not a second queue; its rules are in durable.go. The flag that makes the relay
// store a letter is set at each transmission, because in the journal it marks a resealed letter.
package outbox

import (
	"cmp"
	"container/list"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/internal/ttlcache"
	"github.com/sotto-relay/sotto/relay/client/internal/drain"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
)

// Errors that package client exports and documents.
var (
	ErrExpired   = errors.New("client: no receipt for 7 days")
	ErrDeadline  = errors.New("client: the deadline of the letter has passed")
	ErrCancelled = errors.New("client: message cancelled")
)

var errDuplicate = errors.New("client: a message with this ID is already pending")

// A Config holds the limits and hooks of an Outbox.
type Config struct {
	// MaxPending limits the messages without a receipt, and MaxKept those with one. At MaxKept,
	// the oldest that are Stored or have been Handed for QuietTime are released.
	MaxPending, MaxKept Load

	// Shared, if not nil, reports whether channels use the connection too. It is called with the lock.
	Shared func() bool

	// InHandler, if not nil, reports whether a letter's handler is waiting for the caller, which has the given
	// context. Online reports whether the client is connected. They may be called with the lock.
	InHandler func(context.Context) bool
	Online    func() bool

	// Queue, if not nil, is kept up to date with the messages that the relay has not accepted.
	Queue *drain.Queue

	// Retry says after which refusals a message is sent again, and for how long.
	Retry retry.Policy

	// Durable applies the rules of durable.go to the messages in the journal. Waiting, if not nil, is called without the
	// lock when a recipient's letters begin to wait because of a refusal.
	Durable bool
	Waiting func(to crypto.PublicKey, refusal error)

	// ErrQuota stands for the relay's refusal when a handler's letter would exceed the sender's quota.
	ErrQuota error

	// Settled gets the result of a message that is not Awaited, and Revoked a failure that follows
	// a success. They are called without the lock.
	Settled, Revoked func(to crypto.PublicKey, r Receipt, err error)

	// KeptFull, if not nil, is called without the lock when a sender begins to wait at MaxKept for stored letters to be read.
	KeptFull func()

	// IsHarmless selects the failures that Queue does not count. It may be nil.
	IsHarmless func(id [16]byte, err error) bool
}

// An Outbox is safe for concurrent use. Unexported methods that do not lock mu require it.
type Outbox struct {
	cfg     Config
	journal *store.Journal // may be nil
	work    chan struct{}  // with a capacity of one; signaled when Next may have something

	life context.Context // cancelled by Close, with its error as the cause
	end  context.CancelCauseFunc

	mu       sync.Mutex
	durable  bool      // the relay's inbox survives a restart
	all      list.List // of *Message, oldest first
	byID     map[[16]byte]*list.Element
	unsent   *list.Element // the oldest queued message, or nil
	pending  Load          // queued and in flight
	inFlight Load
	share    share
	kept     Load
	lanes    lanes
	budget   waitBudget
	retrying []*lane // those that hold messages
	unread   originals
	outcomes *ttlcache.Cache[letterID, error] // see join.go
	room     chan struct{}                    // see changed; nil if nobody waits
	timer    *time.Timer                      // runs Expire
	due      time.Time                        // when the timer fires, or zero
	results  []result                         // to be reported after unlocking
	notes    []func()                         // to be called then
}

// A result is the outcome of a message. Any but the first revokes a success.
type result struct {
	m       *Message
	first   bool
	receipt Receipt
	err     error
}

// New returns an empty Outbox without a journal.
func New(cfg Config) *Outbox {
	cfg.Queue = cmp.Or(cfg.Queue, new(drain.Queue))
	o := &Outbox{cfg: cfg, work: make(chan struct{}, 1), byID: make(map[[16]byte]*list.Element), budget: newWaitBudget()}
	o.lanes = lanes{durable: cfg.Durable, quota: defaultQuota, to: make(map[laneKey]*lane)}
	o.outcomes = ttlcache.New[letterID, error](maxOutcomes)
	o.life, o.end = context.WithCancelCause(context.Background())
	return o
}

// update calls f with mu held, and then reports the results that it produced.
func (o *Outbox) update(f func()) {
	o.mu.Lock()
	f()
	results, notes := o.results, o.notes
	o.results, o.notes = nil, nil
	o.mu.Unlock()
	for _, note := range notes {
		note()
	}
	for _, r := range results {
		if !r.first {
			o.cfg.Revoked(r.m.To, r.receipt, r.err)
			continue
		}
		close(r.m.settled)
		if !r.m.Awaited {
			o.cfg.Settled(r.m.To, r.receipt, r.err)
		}
	}
}

// Enqueue waits for room, adds a message, and waits until it is in the journal if it belongs there.
func (o *Outbox) Enqueue(ctx context.Context, m *Message) error {
	m.settled = make(chan struct{})
	o.applyDurable(m)
	if m.Awaited && m.isFlowControlled() {
		m.wasHeld = make(chan struct{}, 1)
	}
	isRecorded := m.ready // by EnqueueBatch
	for {
		w, err := o.tryAdd(ctx, m)
		switch {
		case err != nil:
			return err
		case w.changed == nil && (m.number == 0 || isRecorded):
			return nil
		case w.changed == nil:
			err := o.record(ctx, m)
			o.recorded(m, err)
			return err
		}
		if err := o.sleep(ctx, m, w); err != nil {
			return err
		}
	}
}

// tryAdd adds a message, or returns what to wait for.
func (o *Outbox) tryAdd(ctx context.Context, m *Message) (w wait, err error) {
	o.update(func() {
		err = context.Cause(o.life)
		handled := err != nil
		if !handled && m.Keyed {
			w, handled = o.join(m)
		}
		switch {
		case handled:
		case o.byID[m.Frame.ID] != nil:
			err = errDuplicate
		default:
			if w, err = o.waitToAdd(ctx, m); w.changed == nil && err == nil {
				o.admit(m)
			}
		}
	})
	return w, err
}

// admit appends a new message. If that belongs in the journal, it gets a number and is held back
// until it is recorded.
func (o *Outbox) admit(m *Message) {
	if o.belongsInJournal(m) && !m.ready {
		m.number = o.journal.Next()
	} else {
		m.ready = true
	}
	o.append(m)
}

func (o *Outbox) append(m *Message) {
	e := o.all.PushBack(m)
	o.byID[m.Frame.ID] = e
	o.setStage(m, queued)
	o.track(m)
	o.lanes.add(m, time.Now())
	if o.unsent == nil {
		o.unsent = e
	}
	end, _ := m.end()
	o.expireAt(end)
	o.signal()
}

// track adds a message to Config.Queue.
func (o *Outbox) track(m *Message) {
	o.cfg.Queue.Add(&m.item, drain.Kind{Stored: m.number != 0, Awaited: m.Awaited && !m.reported})
}

// Await waits for the result of an enqueued message. If ctx is done first, it withdraws the message.
func (o *Outbox) Await(ctx context.Context, m *Message) (Receipt, error) {
	noRoom := m.NotStored != nil
	if !noRoom {
		select {
		case <-m.wasHeld:
			noRoom = true
		case <-m.settled:
		case <-ctx.Done():
		}
	}
	if noRoom {
		o.awaitInHandler(ctx, m)
	}
	select {
	case <-m.settled:
	case <-ctx.Done():
		o.failIf(m.Frame.ID, func(m *Message) bool { return !m.reported }, ctx.Err())
		<-m.settled
	}
	if m.err != nil {
		return Receipt{}, m.err
	}
	return m.receipt, nil
}

// Next waits for the next message to send on the current connection.
func (o *Outbox) Next(ctx context.Context) (*Message, error) {
	for {
		if m := o.pop(); m != nil {
			return m, nil
		}
		select {
		case <-o.work:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

func (o *Outbox) pop() *Message {
	o.mu.Lock()
	defer o.mu.Unlock()
	now := time.Now()
	m := o.nextRetry(now)
	for m == nil && o.unsent != nil {
		m = o.unsent.Value.(*Message)
		if m.durable {
			m.lane.watchQuota(o.lanes.quota)
		}
		if m.ready && m.mustHold(now) {
			o.hold(m)
			m, o.unsent = o.nextRetry(now), o.unsent.Next()
		}
	}
	if m == nil {
		return nil
	}
	limit := o.cfg.MaxPending
	if o.cfg.Shared != nil && o.cfg.Shared() {
		limit.Bytes = min(limit.Bytes, o.share.bytes())
	}
	if !m.ready || !o.inFlight.fits(m, limit) {
		return nil
	}
	if m.stage != held {
		o.unsent = o.unsent.Next()
	}
	o.setStage(m, inFlight)
	m.sentAt = now
	m.transmissions++
	if m.lane != nil {
		m.lane.sent(m)
	}
	return m
}

// Rewind queues all messages for a new connection. durable says whether its relay is.
func (o *Outbox) Rewind(durable bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.durable = durable
	for e := o.all.Front(); e != nil; e = e.Next() {
		m := e.Value.(*Message)
		o.setStage(m, queued)
		if m.lane != nil {
			m.lane.lastAccepted = 0
			m.lane.lastStored = 0
			m.lane.untried = m.durable
		}
		m.quietAt = time.Time{}
		m.deferred = false
	}
	o.lanes.reconnected(time.Now())
	o.budget = newWaitBudget()
	o.wake()
	o.share = share{}
	o.unsent = o.all.Front()
	o.signal()
}

// Recipient returns the recipient of a message, and whether the message is still in the Outbox.
func (o *Outbox) Recipient(id [16]byte) (to crypto.PublicKey, ok bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	e := o.byID[id]
	if e == nil {
		return crypto.PublicKey{}, false
	}
	return e.Value.(*Message).To, true
}

// Close fails all current and later messages with err. Those in the journal stay there, and get a
// result only if they are Awaited.
func (o *Outbox) Close(err error) {
	o.update(func() {
		o.end(err)
		if o.timer != nil {
			o.timer.Stop()
		}
		for e := o.all.Front(); e != nil; e = e.Next() {
			if m := e.Value.(*Message); !m.reported && (m.Awaited || m.number == 0) {
				o.report(m, err)
			}
		}
		o.all.Init()
		clear(o.byID)
		o.unsent, o.retrying = nil, nil
		o.wake()
	})
}

// Each calls f with each message and its highest receipt, oldest first. f must not use the Outbox.
func (o *Outbox) Each(f func(*Message, Status)) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for e := o.all.Front(); e != nil; e = e.Next() {
		if m := e.Value.(*Message); m.ready {
			f(m, m.best)
		}
	}
}

// IsSending reports whether messages were passed to the connection and have no receipt yet.
func (o *Outbox) IsSending() bool { return o.BytesInFlight() > 0 }

// BytesInFlight returns the size of those messages.
func (o *Outbox) BytesInFlight() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.inFlight.Bytes
}

// release ends a message with the receipt that it has.
func (o *Outbox) release(e *list.Element) {
	m := e.Value.(*Message)
	if m.Original != nil && m.best != Read {
		o.unread.add(m.Original, o.cfg.MaxKept)
	}
	o.report(m, nil)
	o.remove(e)
}

// report gives a message its result. After the first, only failures are reported.
func (o *Outbox) report(m *Message, err error) {
	if m.reported && (err == nil || err == ErrCancelled) {
		return
	}
	r := result{m: cmp.Or(m.first, m), first: !m.reported, receipt: Receipt{m.Frame.ID, m.best}, err: err}
	if r.first {
		m.reported, r.m.receipt, r.m.err = true, r.receipt, err
	}
	o.results = append(o.results, r)
}

func (o *Outbox) remove(e *list.Element) {
	if o.unsent == e {
		o.unsent = e.Next()
	}
	m := o.all.Remove(e).(*Message)
	delete(o.byID, m.Frame.ID)
	o.setStage(m, absent)
	o.lanes.leave(m)
	o.cfg.Queue.Done(&m.item, nil)
	o.erase(m)
}

// changed returns a channel that the next call of wake closes.
func (o *Outbox) changed() <-chan struct{} {
	if o.room == nil {
		o.room = make(chan struct{})
	}
	return o.room
}

func (o *Outbox) wake() {
	if o.room != nil {
		close(o.room)
		o.room = nil
	}
}

// signal wakes Next.
func (o *Outbox) signal() {
	select {
	case o.work <- struct{}{}:
	default:
	}
}
