package client

import (
	"context"
	"crypto/sha256"
	"slices"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/brepstore"
	"github.com/sotto-relay/sotto/relay/client/brepconn"
	"github.com/sotto-relay/sotto/relay/client/internal/drain"
	"github.com/sotto-relay/sotto/relay/client/internal/outbox"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
)

// A relay delivers at most this much without an acknowledgement (spec native.md, "Delivery").
const (
	windowLetters = 256
	windowBytes   = 8 << 20
)

// An arrival is a letter on its way to the application.
type arrival struct {
	letter *Letter
	key    store.LetterKey
	keyed  bool // key is valid
	kept   bool // the relay has it until it is acknowledged

	overheard bool // the session does not read letters, so a notice may be about another Client's message
	returned  bool // the relay took it back with the primary role while it was being handled

	waited int64     // since when it has waited at the relay, in ms by the relay's clock, or zero
	queued time.Time // when it arrived
	passed bool      // it was skipped, and so is outside the relay's window; see lookahead.go

	attempts int  // how often the application has had it
	late     bool // its deadline had passed when it was last taken

	// repeats counts the frames in the session's window that were sealed anew under its ID. They are answered together with the
	// letter. An earlier answer would remove the first frame there, so that after a crash the repeat would come instead.
	repeats int

	session *brepconn.Client // that delivered it most recently
	frame   frame.Brep       // without the payload
}

// acknowledge tells the relay that a letter has been taken.
func (a *arrival) acknowledge() { a.answer((*brepconn.Client).Ack) }

// discard deletes a letter at the relay without confirming that it was read.
func (a *arrival) discard() { a.answer(ackUnread) }

// skip leaves a letter at the relay until the next login.
func (a *arrival) skip() { a.answer((*brepconn.Client).Skip) }

func (a *arrival) answer(send func(*brepconn.Client, *frame.Brep)) {
	header := &a.frame
	if a.kept && header.Flags&frame.FlagEphemeral != 0 { // the relay keeps a repeat of this ephemeral letter
		header = new(a.frame)
		header.Flags &^= frame.FlagEphemeral
	}
	send(a.session, header)
	for ; a.repeats > 0; a.repeats-- {
		send(a.session, header)
	}
}

// An inbound queue holds the letters that the application has not consumed, and remembers those
// that it has. One goroutine adds to it; any may call the other methods.
//
// The relay's window and the lookahead bound the queue, so reading continues and receipts arrive however slow the
// application is. Letters that the relay does not keep are outside that window, and are dropped
// while a window's worth is queued. A legacy session has no window, so there the client stops
// reading; it has no receipts to delay.
type inbound struct {
	taken    chan struct{} // with a capacity of one; signaled when isFull may have changed
	seen     *store.Seen   // the consumed letters
	count    *counters
	handlers *drain.Gate

	mu        sync.Mutex
	queue     []*arrival
	bytes     int
	ahead     lookahead
	postponed postponed
	clock     deadlineClock
	unread    map[store.LetterKey]*arrival // queued, or being handled
	closed    error
	more      chan struct{} // closed when take may have something; nil if nobody waits
}

// A workerPool is a set of goroutines that take letters, at most one per sender at a time.
type workerPool struct {
	busy map[crypto.PublicKey]bool // senders whose letter is being handled; guarded by inbound.mu
}

func newInbound(remembered int, count *counters, handlers *drain.Gate) *inbound {
	return &inbound{
		taken: make(chan struct{}, 1), count: count, handlers: handlers,
		unread: make(map[store.LetterKey]*arrival), seen: store.NewSeen(remembered),
		postponed: postponed{lines: make(map[crypto.PublicKey]*retryLine)},
	}
}

// awaitRelay holds back letters with a deadline until learnRelay is called.
func (q *inbound) awaitRelay() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.clock.awaited = true
}

// learnRelay records the relay's time in ms, or zero, and what it stores from one sender.
func (q *inbound) learnRelay(millis int64, quota outbox.Load) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.postponed.quota = quota
	q.clock = deadlineClock{local: q.clock.local, heardAt: time.Now()}
	if millis > 0 {
		q.clock.reported = time.UnixMilli(millis)
	}
	q.wake()
}

// A duplicate says what to do with a frame whose letter may have arrived before.
type duplicate uint8

const (
	isNew      duplicate = iota
	isConsumed           // under this ID: acknowledge it again
	isSpare              // nothing was consumed under its ID: acknowledge it without a signature
	isHeld               // a redelivery of an unconsumed letter: acknowledged when that is consumed
)

// dropDuplicate reports whether a frame's letter has arrived before, and acknowledges the frame if
// that is due.
func (q *inbound) dropDuplicate(s *brepconn.Client, f *frame.Brep, k store.LetterKey) bool {
	d := q.classify(k, f, s)
	if d == isNew {
		return false
	}
	q.count.repeats.Add(1)
	switch d {
	case isConsumed:
		s.Ack(f)
	case isSpare:
		ackUnread(s, f)
	}
	return true
}

// classify looks up a letter. ENCRYPTED_DATA is remembered by its content, so whoever repeats it
// under another ID must not get our signature for that ID.
func (q *inbound) classify(k store.LetterKey, f *frame.Brep, s *brepconn.Client) duplicate {
	q.mu.Lock()
	defer q.mu.Unlock()
	if f.Type == frame.TypeEncryptedData {
		if q.seen.Has(k) {
			return isSpare
		}
	} else if q.seen.Has(k) || q.seen.Has(store.LetterKey{Sender: f.Sender, ID: f.ID}) { // older Stores have only ids
		return isConsumed
	}
	a := q.unread[k]
	switch {
	case a == nil:
		return isNew
	case a.frame.ID != f.ID || !isKept(s, f):
		return isSpare
	case a.session != s || a.returned || !a.kept:
		a.session = s
		a.kept = true
		a.returned = false
		a.repeats = 0
	case a.passed:
		// The relay may have failed to store the skipped frame, so this one may be its only copy.
	case f.Type != frame.TypeSealed || f.Signature == a.frame.Signature || a.repeats == windowLetters:
		return isSpare // the window still has the first frame
	default:
		a.repeats++
	}
	if a.passed {
		a.skip()
	}
	return isHeld
}

// add queues a letter. If mayDrop is set and a window is queued, or if too many of its sender wait for a retry, it
// returns false instead.
func (q *inbound) add(a *arrival, mayDrop bool) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if letters, bytes := q.inWindow(); mayDrop && (letters >= windowLetters || bytes >= windowBytes) {
		return false
	}
	line := q.postponed.lines[a.letter.From]
	if line != nil && (mayDrop || a.kept) && !q.postponed.hasRoom(line, a) {
		return false
	}
	if a.keyed {
		q.unread[a.key] = a
	}
	a.queued = time.Now()
	q.account(a, 1)
	if line != nil {
		q.joinLine(line, a)
		return true
	}
	q.queue = append(q.queue, a)
	q.watchWindow()
	q.wake()
	return true
}

// isFull reports whether more is queued than a relay with a window can cause: one window of kept
// letters, one of others, and a large letter.
func (q *inbound) isFull() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	letters, bytes := q.inWindow()
	return letters > 2*windowLetters || letters > 1 && bytes > 3*windowBytes
}

// awaitRoom waits until isFull is false.
func (q *inbound) awaitRoom(ctx context.Context) error {
	for q.isFull() {
		select {
		case <-q.taken:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// take waits for the oldest letter whose sender is not busy in pool, which may be nil. The caller
// passes it to settle, putBack, postpone or forget, and then to release. After close, take fails once the
// queue is empty. During a shutdown it returns no letter, and waits for close.
func (q *inbound) take(ctx context.Context, pool *workerPool) (*arrival, error) {
	for {
		a, more, err := q.pop(ctx, pool)
		if a != nil || err != nil {
			return a, err
		}
		select {
		case <-more:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

func (q *inbound) pop(ctx context.Context, pool *workerPool) (a *arrival, more <-chan struct{}, err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if err := ctx.Err(); err != nil { // under mu, because a failing worker cancels ctx before putBack
		return nil, nil, err
	}
	i := 0
	for pool != nil && i < len(q.queue) && pool.busy[q.queue[i].letter.From] {
		i++
	}
	awaitsClock := i < len(q.queue) && q.clock.awaited && !q.queue[i].letter.Deadline.IsZero()
	if i == len(q.queue) || awaitsClock || !q.handlers.Enter() {
		if i == 0 && q.closed != nil {
			return nil, nil, q.closed
		}
		if q.more == nil {
			q.more = make(chan struct{})
		}
		return nil, q.more, nil
	}
	a = q.queue[i]
	a.attempts++
	a.late = !a.letter.Deadline.IsZero() && isLate(a.letter.Deadline, q.clock.now())
	if i == 0 {
		q.queue[0] = nil
		q.queue = q.queue[1:]
	} else {
		q.queue = slices.Delete(q.queue, i, i+1)
	}
	q.account(a, -1)
	if pool != nil {
		pool.busy[a.letter.From] = true
	}
	signal(q.taken)
	return a, nil, nil
}

// release ends the handling of a letter, and lets the pool take the next one from the same sender.
func (q *inbound) release(pool *workerPool, a *arrival) {
	q.handlers.Leave()
	if pool == nil {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	delete(pool.busy, a.letter.From)
	q.wake()
}

// wake makes those who wait for letters look again. The caller holds mu.
func (q *inbound) wake() {
	if q.more != nil {
		close(q.more)
		q.more = nil
	}
}

// settle notes that the application has taken a letter, records that, and
// acknowledges it. If the present session has not brought it again yet, that is for
// when it does. Up to unwritten letters may be recorded later.
func (q *inbound) settle(a *arrival, unwritten int) {
	if a.keyed {
		q.seen.AddSoon(a.key, unwritten) // before it leaves unread, so that classify finds it in one of the two
	}
	q.forget(a).acknowledge()
}

// putBack returns a letter that the application has not taken to the front of
// the queue.
func (q *inbound) putBack(a *arrival) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.requeue(a)
}

// requeue is putBack for a caller that holds mu. It returns false if the letter is left to the relay instead.
func (q *inbound) requeue(a *arrival) bool {
	if q.closed != nil && a.kept {
		return false
	}
	if a.returned {
		delete(q.unread, a.key)
		return false
	}
	q.queue = slices.Insert(q.queue, 0, a)
	q.account(a, 1)
	q.wake()
	return true
}

// forget drops a letter, so that it may come again. It returns a, which the caller may now use without mu.
func (q *inbound) forget(a *arrival) *arrival {
	q.mu.Lock()
	defer q.mu.Unlock()
	if a.keyed {
		delete(q.unread, a.key)
	}
	return a
}

// surrender drops the letters that the relay has taken back, because the session has lost the primary role.
func (q *inbound) surrender() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.queue = append(q.queue, q.postponed.endAll()...)
	q.queue = slices.DeleteFunc(q.queue, func(a *arrival) bool {
		if a.kept {
			q.account(a, -1)
			delete(q.unread, a.key)
		}
		return a.kept
	})
	for _, a := range q.unread {
		a.returned = a.kept
	}
	q.wake()
	signal(q.taken)
}

// close ends the queue, and drops the letters that the relay will deliver again.
func (q *inbound) close(err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.queue = append(q.queue, q.postponed.endAll()...)
	q.queue = slices.DeleteFunc(q.queue, func(a *arrival) bool { return a.kept })
	q.closed = err
	q.wake()
}

// keyOf returns the key of a letter in a frame. ok is false if it has none.
//
// The signature of ENCRYPTED_DATA does not cover the id, which may be missing
// too; but its ciphertext has a random nonce, so that it never is the same again.
// Any relay can forge DATA or SIGNED_DATA under the id of another message, so their content counts
// too.
func keyOf(f *frame.Brep) (k store.LetterKey, ok bool) {
	k.Sender, k.ID = f.Sender, f.ID
	switch {
	case f.Type == frame.TypeEncryptedData:
		sum := sha256.Sum256(f.Payload)
		copy(k.ID[:], sum[:])
	case f.Type != frame.TypeSealed && f.ID != [16]byte{}:
		k.ID = brepstore.DeriveID(f, f.ID)
	}
	return k, k.ID != [16]byte{}
}
