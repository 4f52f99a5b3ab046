// Package outbox keeps a client's outgoing messages, in order, until the relay or the recipient
// has them for good. It does no network I/O and no cryptography: a session takes messages with
// Outbox.Next and reports their receipts.
//
// Each recipient has a lane, which holds its messages while the relay refuses them (refusal.go), so that they delay no other
// recipient. Only setStage moves a message from one stage to another.
//
// A sender that is ahead of its recipient waits before its letter is queued, not after (admit.go). A letter from a
// handler therefore never stands behind thousands of others, and can use room that is closed to other letters (spec
// native.md, "Flow control"). A handler's wait is limited, because it delays the letters of other senders.
//
// A letter is in the journal before it is sent, unless its caller waits for a durable relay to store it (latewrite.go).
//
// A batch of letters is one record of the Store, so it needs one write with any inbox.State. frame.FlagStore, which
// makes the relay store a letter, is added at each transmission and not saved with the letter, because in the journal
// that flag marks a resealed letter.
package outbox

import (
	"cmp"
	"container/list"
	"context"
	"errors"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/chans"
	"github.com/sotto-relay/sotto/internal/ttlcache"
	"github.com/sotto-relay/sotto/relay/client/internal/drain"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
)

// Package client exports and documents these errors.
var (
	ErrExpired   = errors.New("client: no receipt for 7 days")
	ErrDeadline  = errors.New("client: the deadline of the letter has passed")
	ErrCancelled = errors.New("client: message cancelled")
)

// A Config holds the limits and hooks of an Outbox. No hook may be nil.
type Config struct {
	// MaxPending limits the messages without a receipt. MaxKept limits the messages with a receipt and, separately,
	// the messages that lanes hold.
	MaxPending, MaxKept Load

	// LetterRetry is how long a refused letter is retried. OtherRetry is the same for other messages.
	LetterRetry, OtherRetry time.Duration

	// WaitsForRoom makes the Outbox wait for a full inbox without the limit of stallTime.
	WaitsForRoom bool

	// Shared reports whether channels use the connection too. It is called with the lock.
	Shared func() bool

	// InHandler reports whether a letter's handler is waiting for the caller, which has the given context.
	// Online reports whether the client is connected. They may be called with the lock.
	InHandler func(context.Context) bool
	Online    func() bool

	// Queue is kept up to date with the messages that the relay has not accepted.
	Queue *drain.Queue

	// IsHarmless selects the failures that Queue does not count. If err is nil, it reports whether every failure of
	// the message is harmless.
	IsHarmless func(id [16]byte, err error) bool

	// Settled gets the result of a message that is not Awaited, and Revoked a failure that follows
	// a success. They are called without the lock.
	Settled, Revoked func(to crypto.PublicKey, r Receipt, err error)

	// Waiting is called without the lock when a recipient's queued letters begin to wait because of a refusal.
	Waiting func(to crypto.PublicKey, refusal error)

	// KeptFull is called without the lock when a sender has to wait at MaxKept for stored letters to be read. Forgets
	// is called without the lock when the Outbox forgets a letter that a relay has stored only in memory.
	KeptFull, Forgets func()
}

// An Outbox is safe for concurrent use. Unexported methods that do not lock mu require it.
type Outbox struct {
	cfg Config
	// journal is nil unless Restore has been called.
	journal *store.Journal
	// work is signaled when Next may have a message to return. It has a capacity of one.
	work chan struct{}
	// turn orders the senders that wait for room in the Outbox; see waiter.
	turn chan struct{}

	// writers counts the late writes that are running.
	writers sync.WaitGroup

	// life is cancelled by Close, whose error becomes the cause.
	life context.Context
	end  context.CancelCauseFunc

	mu sync.Mutex

	// all lists every *Message in the Outbox, oldest first, and byID finds them in that list.
	all  list.List
	byID map[[16]byte]*list.Element
	// unsent is the oldest queued message, or nil.
	unsent *list.Element

	// These loads count the messages in each stage. pending counts both the queued messages and those in flight.
	pending, inFlight, held, kept Load
	// room fires when one of these loads has shrunk.
	room chans.Event

	lanes map[laneKey]*lane
	// due lists the lanes that may have a held message to send.
	due []*lane
	// sweepAt is the number of lanes at which the idle ones are next deleted.
	sweepAt int

	// The fields of this group describe the current connection.
	isConnected bool
	// durable is set if the relay's inbox survives a restart.
	durable bool
	quota   Load
	share   share
	// abandoned remembers the messages that have ended in flight, until their receipts arrive.
	abandoned *ttlcache.Cache[[16]byte, transmission]
	budget    waitBudget

	unread originals
	// outcomes remembers which letters were recently read or discarded; see join.go.
	outcomes *ttlcache.Cache[letterID, error]
	// timer runs Expire.
	timer *time.Timer
	// expiry is when the timer fires, or zero if it is not running.
	expiry time.Time
	// update reports the results and calls the notes after it has unlocked mu.
	results []result
	notes   []func()
}

// A result is the outcome of a message. If a message has a second result, that is a failure which revokes its success.
type result struct {
	m              *Message
	first, awaited bool
	receipt        Receipt
	err            error
}

// New returns an empty Outbox without a journal.
func New(cfg Config) *Outbox {
	o := &Outbox{
		cfg: cfg, work: make(chan struct{}, 1), turn: make(chan struct{}, 1), quota: defaultQuota, budget: newWaitBudget(),
		byID:     make(map[[16]byte]*list.Element),
		lanes:    make(map[laneKey]*lane),
		outcomes: ttlcache.New[letterID, error](maxOutcomes),
	}
	o.forgetAbandoned()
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
		if !r.awaited {
			o.cfg.Settled(r.m.To, r.receipt, r.err)
		}
	}
}

// find returns the message with an ID, or nil.
func (o *Outbox) find(id [16]byte) *Message {
	if e := o.byID[id]; e != nil {
		return e.Value.(*Message)
	}
	return nil
}

// track adds a message to Config.Queue.
func (o *Outbox) track(m *Message) {
	o.cfg.Queue.Add(m.item, drain.Kind{
		Stored:   m.number != 0,
		Awaited:  m.isAwaited(),
		Fleeting: m.lane.key.class == ephemeral || m.Transient,
		Harmless: o.cfg.IsHarmless(m.Frame.ID, nil),
		Block:    &m.lane.block,
	})
}

// Recipient returns the recipient of a message, and whether the message is still in the Outbox.
func (o *Outbox) Recipient(id [16]byte) (to crypto.PublicKey, ok bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	m := o.find(id)
	if m == nil {
		return crypto.PublicKey{}, false
	}
	return m.To, true
}

// Close fails all current and later messages with err. Messages in the journal stay there, and get a result only if a
// call is waiting for it. If revoke is set, letters that are not in the journal fail even if a relay has accepted
// them, unless the relay is durable.
func (o *Outbox) Close(err error, revoke bool) {
	o.update(func() {
		o.end(err)
		o.startAllWrites()
		if o.timer != nil {
			o.timer.Stop()
		}
		for e := o.all.Front(); e != nil; e = e.Next() {
			m := e.Value.(*Message)
			if m.isAwaited() || m.number == 0 && (!m.reported || revoke && m.isLetter() && !m.safe) {
				o.report(m, m.qualify(err))
			}
			o.setStage(m, absent)
		}
		o.all.Init()
		clear(o.byID)
		o.unsent = nil
	})
}

// A Report is what the relay has said about a message.
type Report struct {
	Best            Status
	RecipientOnline bool
	// Refusal is the latest refusal in the message's lane. It is nil unless the lane has a setback.
	Refusal error
}

// Each calls f for each message, oldest first. f must not use the Outbox.
func (o *Outbox) Each(f func(*Message, Report)) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for e := o.all.Front(); e != nil; e = e.Next() {
		if m := e.Value.(*Message); m.ready {
			f(m, Report{Best: m.best, RecipientOnline: m.online, Refusal: m.lane.setback.err})
		}
	}
}

// release ends a message with the receipt that it has.
func (o *Outbox) release(m *Message) {
	if m.best == Read {
		// An earlier send of the same letter may have left its original behind.
		o.unread.remove(m.Frame.ID)
	} else if m.Original != nil {
		o.unread.add(m.Original, o.cfg.MaxKept)
	}
	o.report(m, nil)
	o.remove(m)
}

func (o *Outbox) fail(m *Message, err error) {
	err = m.qualify(err)
	if err != ErrCancelled && !o.cfg.IsHarmless(m.Frame.ID, err) {
		o.cfg.Queue.Done(m.item, err)
	}
	if m.stage == inFlight {
		o.noteAbandoned(m)
	}
	o.report(m, err)
	o.remove(m)
}

// report gives a message its result. Once a message has a result, only a failure is reported.
func (o *Outbox) report(m *Message, err error) {
	if m.reported && (err == nil || err == ErrCancelled) {
		return
	}
	r := result{m: cmp.Or(m.first, m), first: !m.reported, awaited: m.isAwaited(), receipt: Receipt{m.Frame.ID, m.best}, err: err}
	if r.first {
		m.reported = true
		r.m.status = m.best
		r.m.err = err
	}
	o.results = append(o.results, r)
}

func (o *Outbox) remove(m *Message) {
	e := o.byID[m.Frame.ID]
	if o.unsent == e {
		o.unsent = e.Next()
		o.signal()
	}
	o.all.Remove(e)
	delete(o.byID, m.Frame.ID)
	o.cfg.Queue.Done(m.item, nil)
	o.setStage(m, absent)
	o.leaveLane(m.lane)
	o.erase(m)
}
