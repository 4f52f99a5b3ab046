// Package inbound holds a client's incoming letters until the application has finished with them, and recognizes their repeats
// (spec native.md, "Delivery"). It does no cryptography, and calls no handler.
//
// Each sender has a line of letters, which is not due while it waits for a retry. Of the lines that are due, the one whose next
// letter arrived first is served first.
//
// The relay's window and the lookahead bound the lines, so reading continues and receipts arrive however slow the application
// is. Letters that the relay does not keep are outside that window, and are dropped while a window's worth is queued. A legacy
// session has no window, so there the client stops reading; it has no receipts to delay.
package inbound

import (
	"cmp"
	"context"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/chans"
	"github.com/sotto-relay/sotto/internal/ttlcache"
	"github.com/sotto-relay/sotto/relay/client/internal/drain"
	"github.com/sotto-relay/sotto/relay/client/internal/outbox"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
)

// A relay delivers at most this much without an acknowledgement.
const (
	WindowLetters = 256
	WindowBytes   = 8 << 20
)

// A Config holds what a Queue depends on. All fields but IsWorker are required.
type Config struct {
	Seen     *store.Seen // the consumed and the discarded letters
	Handlers *drain.Gate // is entered from Take to Release
	Now      func() time.Time
	Logger   *slog.Logger
	IsWorker bool // IsWorker turns the lookahead off.

	// ExpectsOthers reports whether a file or a group's key may be behind the letters. It is called with the lock.
	ExpectsOthers func() bool
}

// A Queue is safe for concurrent use, but only one goroutine may add to it. Unexported methods that do not lock mu require it.
type Queue struct {
	cfg  Config
	room chan struct{} // room has a capacity of one. It is signaled when isFull may have changed.

	mu       sync.Mutex
	lines    lines
	unread   map[store.SeenKey]*Arrival          // the letters in lines that have a key
	attempts *ttlcache.Cache[store.SeenKey, int] // attempts holds the attempt counts of the letters that the relay has taken back.
	turns    int64                               // given out so far
	quota    outbox.Load                         // what the relay stores from one sender; zero is unknown or unlimited
	ahead    lookahead
	clock    clock
	paused   bool // see Pause
	closed   error
	more     chans.Event // more fires when Take may have something.

	tenure    context.Context // see Arrival.Tenure
	endTenure context.CancelFunc
}

// A Pool is a set of goroutines that take at most one letter of a sender at a time. Its zero value is ready.
type Pool struct {
	busy []crypto.PublicKey // senders whose letter is being handled; guarded by Queue.mu
}

// New returns an empty Queue.
func New(cfg Config) *Queue {
	q := &Queue{
		cfg: cfg, room: make(chan struct{}, 1), clock: clock{local: cfg.Now},
		lines:    lines{of: make(map[crypto.PublicKey]*line)},
		unread:   make(map[store.SeenKey]*Arrival),
		attempts: ttlcache.New[store.SeenKey, int](maxPassedLetters + WindowLetters),
	}
	q.tenure, q.endTenure = context.WithCancel(context.Background())
	return q
}

// AwaitRelay holds back letters with a deadline until LearnRelay is called.
func (q *Queue) AwaitRelay() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.clock.awaited = true
}

// LearnRelay records the relay's time in ms, or zero, and what it stores from one sender.
func (q *Queue) LearnRelay(millis int64, quota outbox.Load) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.quota = quota
	q.clock.learn(millis)
	q.wake()
}

// Add queues a letter. If mayDrop is set and a window is queued, or if too many of its sender wait for a retry, it
// returns false instead.
func (q *Queue) Add(a *Arrival, mayDrop bool) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if used := q.lines.window; mayDrop && (used.Messages >= WindowLetters || used.Bytes >= WindowBytes) {
		return false
	}
	l := q.lines.of[a.Frame.Sender]
	mustWait := l != nil && l.notBefore != nil
	if mustWait && (mayDrop || a.Kept) && !q.hasRoomToWait(l, a) {
		return false
	}
	a.queued = time.Now()
	if a.hasKey() {
		q.unread[a.Key] = a
		a.Attempt, _ = q.attempts.Get(a.Key, a.queued)
		q.attempts.Remove(a.Key)
	}
	a.turn = q.nextTurn()
	q.lines.add(a)
	if mustWait {
		q.setAside(a)
		return true
	}
	q.watchWindow()
	q.wake()
	return true
}

func (q *Queue) nextTurn() int64 {
	q.turns++
	return q.turns
}

// isFull reports whether more is queued than a relay with a window can cause: one window of kept
// letters, one of others, and a large letter.
func (q *Queue) isFull() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	used := q.lines.window
	return used.Messages > 2*WindowLetters || used.Messages > 1 && used.Bytes > 3*WindowBytes
}

// AwaitRoom waits until the next frame may be read.
func (q *Queue) AwaitRoom(ctx context.Context) error {
	for q.isFull() {
		if err := chans.Await(ctx, q.room); err != nil {
			return err
		}
	}
	return nil
}

// Take waits for the next letter whose sender is not busy in pool, which may be nil. The caller passes it to one of Consume,
// Discard, Forget, PutBack and Postpone, and then to Release. After Close, Take fails once the Queue is empty. During a shutdown
// it returns no letter, and waits for Close.
func (q *Queue) Take(ctx context.Context, pool *Pool) (*Arrival, error) {
	for {
		a, more, err := q.tryTake(ctx, pool)
		if a != nil || err != nil {
			return a, err
		}
		if err := chans.Await(ctx, more); err != nil {
			return nil, err
		}
	}
}

func (q *Queue) tryTake(ctx context.Context, pool *Pool) (a *Arrival, more <-chan struct{}, err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if err := ctx.Err(); err != nil { // Check this under mu, because a failing worker cancels ctx before PutBack.
		return nil, nil, err
	}
	if q.closed != nil && len(q.lines.due) == 0 {
		return nil, nil, q.closed
	}
	a = q.next(pool)
	if a == nil || q.paused || q.clock.awaited && !a.Deadline.IsZero() || !q.cfg.Handlers.Enter() {
		if a != nil && q.closed != nil { // The client has shut down.
			return nil, nil, q.closed
		}
		return nil, q.more.Next(), nil
	}
	a.Attempt = cmp.Or(a.JobAttempt, a.Attempt+1)
	a.Late = !a.Deadline.IsZero() && IsLate(a.Deadline, q.clock.now())
	if a.Kept {
		a.Tenure = q.tenure
	}
	q.lines.setTaken(a, true)
	if pool != nil {
		pool.busy = append(pool.busy, a.Frame.Sender)
	}
	q.signalRoom()
	return a, nil, nil
}

// next returns the letter that a worker of pool should take, or nil.
func (q *Queue) next(pool *Pool) *Arrival {
	for _, a := range q.lines.due {
		if pool == nil || !slices.Contains(pool.busy, a.line.sender) {
			return a
		}
	}
	if len(q.lines.due) > 0 {
		q.ahead.starved = true
		q.watchWindow()
	}
	return nil
}

// Release ends the handling of a letter, and lets the pool take the next one from the same sender.
func (q *Queue) Release(pool *Pool, a *Arrival) {
	q.cfg.Handlers.Leave()
	if pool == nil {
		return
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	pool.busy = slices.DeleteFunc(pool.busy, func(sender crypto.PublicKey) bool { return sender == a.Frame.Sender })
	q.wake()
}

// wake makes those who wait for letters look again.
func (q *Queue) wake() {
	q.ahead.starved = false
	q.more.Fire()
}

func (q *Queue) signalRoom() { chans.Signal(q.room) }

// Consume records that a letter has been read, and acknowledges it. If the present session has not brought it again yet,
// that is for when it does. Up to unwritten letters may be recorded later.
func (q *Queue) Consume(a *Arrival, unwritten int) {
	if a.hasKey() {
		q.cfg.Seen.AddSoon(a.Key, unwritten) // Add the key before it leaves unread, so that Classify finds it in one of the two.
	}
	q.Forget(a)
	a.Acknowledge()
}

// Discard is like Consume for a letter that must never be handled again, but the caller answers the relay.
func (q *Queue) Discard(a *Arrival, unwritten int) {
	if a.hasKey() {
		q.cfg.Seen.AddSoon(discardedKey(a.Key, a.Late), unwritten)
	}
	q.Forget(a)
}

// Forget drops a letter, so that it may come again. The caller answers the relay.
func (q *Queue) Forget(a *Arrival) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.remove(a)
}

// ForgetWaiting calls Forget for all jobs that are not being handled, and returns them.
func (q *Queue) ForgetWaiting() (jobs []*Arrival) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.lines.due) > 0 {
		a := q.lines.due[0]
		q.remove(a)
		jobs = append(jobs, a)
	}
	return jobs
}

// Renumber sets the JobAttempt of a job that the relay has delivered again.
func (q *Queue) Renumber(k store.SeenKey, attempt int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if a := q.unread[k]; a != nil {
		a.JobAttempt = attempt
	}
}

func (q *Queue) remove(a *Arrival) {
	if a.line != nil {
		q.lines.remove(a)
		delete(q.unread, a.Key)
	}
}

// PutBack makes a letter the next one to be taken.
func (q *Queue) PutBack(a *Arrival) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.putBack(a)
}

// putBack returns false if the letter is left to the relay instead.
func (q *Queue) putBack(a *Arrival) bool {
	if a.returned || q.closed != nil && a.Kept {
		q.leaveToRelay(a)
		return false
	}
	a.turn = -q.nextTurn()
	q.lines.setTaken(a, false)
	q.wake()
	return true
}

// Postpone is like PutBack, but holds all letters of that sender for a while, outside the relay's window.
func (q *Queue) Postpone(a *Arrival, delay time.Duration) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed != nil {
		q.remove(a)
		return
	}
	if !q.putBack(a) {
		return
	}
	if !a.Deadline.IsZero() {
		delay = min(delay, a.Deadline.Sub(q.clock.now()))
	}
	l := a.line
	q.lines.endWait(l) // Another call of Handle may have begun a wait.
	var timer *time.Timer
	timer = time.AfterFunc(delay, func() {
		q.mu.Lock()
		defer q.mu.Unlock()
		if l.notBefore == timer {
			q.resume(l)
		}
	})
	l.notBefore = timer
	q.lines.schedule(l)
	for _, waiting := range l.letters {
		q.setAside(waiting)
	}
	q.signalRoom()
}

// resume ends the wait of a line. Its letters come after those of other senders, which short delays would starve otherwise.
func (q *Queue) resume(l *line) {
	for _, a := range l.letters {
		a.turn = q.nextTurn()
	}
	q.lines.endWait(l)
	q.wake()
}

// leaveToRelay drops a letter that the relay will deliver again, perhaps to this client.
func (q *Queue) leaveToRelay(a *Arrival) {
	q.remove(a)
	if a.Attempt > 0 {
		q.attempts.Put(a.Key, a.Attempt, time.Time{})
	}
}

// Surrender drops the letters that the relay has taken back, because the session has lost the primary role.
func (q *Queue) Surrender() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.surrender()
}

func (q *Queue) surrender() {
	q.endTenure()
	q.tenure, q.endTenure = context.WithCancel(context.Background())
	for _, l := range q.lines.of {
		for _, a := range slices.Clone(l.letters) {
			if a.taken {
				a.returned = a.Kept
			} else if a.Kept {
				q.leaveToRelay(a)
			}
		}
		if l.notBefore != nil {
			q.resume(l)
		}
	}
	q.wake()
	q.signalRoom()
}

// Pause makes Take return no letter until Close.
func (q *Queue) Pause() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.paused = q.closed == nil
}

// Close drops the letters that the relay will deliver again, and makes Take fail with err when the others are gone.
func (q *Queue) Close(err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed = err
	q.paused = false
	q.surrender()
}
