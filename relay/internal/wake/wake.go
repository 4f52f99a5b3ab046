// Package wake tells the embedding program when mail waits for a recipient who is not connected.
//
// Delivery only adds the address to a queue. A moment later, a worker checks whether the mail is still
// there and the recipient still absent, and calls the hook. The address is then marked, and is not
// reported again before its next login.
//
// Because the worker looks at the current state instead of following events, reconnects, forwarding,
// leases and other nodes need no cases of their own. Marks are kept only in memory: losing one costs an
// extra call, while storing them would cost a write for each login.
package wake

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/time/rate"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/internal/ttlcache"
	"github.com/sotto-relay/sotto/relay/msg"
)

const (
	// delay is the time that a client has to reconnect, or to fetch its mail, without being woken.
	delay = 250 * time.Millisecond

	maxWaiting = 100_000 // addresses in each queue
	maxAhead   = 100     // addresses from one source that may delay those of others
	maxWorkers = 32
	callTime   = 2 * time.Minute  // for one call of the hook
	leaseTime  = 15 * time.Second // between checks of mail that is leased
	restTime   = time.Minute      // after a failure, until the same address is tried again
	stopTime   = 2 * time.Second  // for the queue, at a shutdown
)

// Config holds what a Waker depends on.
type Config struct {
	Hook   func(context.Context, msg.Address) error
	Inbox  inbox.Store
	Online func(msg.Address) bool
	Marks  Marks
	Log    *slog.Logger
}

// A Waker is safe for concurrent use. Its methods do not block, except for Stop, and do nothing if it is
// nil.
type Waker struct {
	Reported, Failed, Dropped atomic.Uint64

	config   Config
	ctx      context.Context // of the workers; ends with Stop
	cancel   context.CancelFunc
	stopping chan struct{}
	running  sync.WaitGroup
	warnings rate.Sometimes

	mu      sync.Mutex
	queue   []*check             // in the order in which they are due
	behind  []*check             // those of sources that have maxAhead in the queue; run when that is empty
	ahead   map[netip.Prefix]int // the number of each source's checks in the queue
	waiting map[msg.Address]*check
	resting *ttlcache.Cache[msg.Address, struct{}] // addresses for which the hook has recently failed
	later   map[msg.Address]*time.Timer            // addresses whose mail is leased or whose call is postponed; each timer queues another check
	workers int
	stopped bool
}

// A check looks for mail that was accepted at the time since or later.
type check struct {
	address    msg.Address
	since, due time.Time
	source     netip.Prefix // of the mail, if it is known
	entry      bool         // a log of the address has a new entry, so no mail is needed
}

// New returns a Waker, which runs goroutines only while it has work.
func New(config Config) *Waker {
	w := &Waker{config: config, stopping: make(chan struct{}), waiting: make(map[msg.Address]*check)}
	w.ctx, w.cancel = context.WithCancel(context.Background())
	w.ahead = make(map[netip.Prefix]int)
	w.later = make(map[msg.Address]*time.Timer)
	w.resting = ttlcache.New[msg.Address, struct{}](maxWaiting)
	w.warnings.Interval = time.Minute
	return w
}

// Stored reports that mail from a source has been stored for a, which had no session to take it.
func (w *Waker) Stored(a msg.Address, source netip.Prefix) { w.enqueue(a, time.Time{}, source, false) }

// Appended reports a new entry in a log of one of a's groups.
func (w *Waker) Appended(a msg.Address) {
	if w != nil && !w.config.Marks.Has(a) {
		w.enqueue(a, time.Time{}, netip.Prefix{}, true)
	}
}

// Arrived reports that a has logged in, or has collected mail in another way.
func (w *Waker) Arrived(a msg.Address) {
	if w == nil {
		return
	}
	w.mu.Lock()
	w.resting.Remove(a)
	w.mu.Unlock()
	w.config.Marks.Clear(a)
}

// Left reports that a session of a, which began at the given time, has ended. Mail that arrived during it may
// have gone unread. Older mail does not count, or a client that leaves some would be woken for ever.
func (w *Waker) Left(a msg.Address, began time.Time) {
	if w == nil {
		return
	}
	if w.config.Marks.Has(a) { // a check that ran during the login may have set the mark after Arrived
		w.config.Marks.Clear(a)
	}
	// Mail from just before the login counts too, because its check found the recipient connected.
	w.enqueue(a, began.Add(-delay), netip.Prefix{}, false)
}

func (w *Waker) enqueue(a msg.Address, since time.Time, source netip.Prefix, entry bool) {
	if w == nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	queue := &w.queue
	if source.IsValid() && w.ahead[source] >= maxAhead {
		queue = &w.behind
	}
	switch c := w.waiting[a]; {
	case c != nil:
		if c.entry = c.entry || entry; since.Before(c.since) {
			c.since = since
		}
	case w.resting.Has(a, time.Now()):
	case w.stopped || len(*queue) == maxWaiting:
		w.Dropped.Add(1)
	default:
		c = &check{address: owned(a), since: since, due: time.Now().Add(delay), source: source, entry: entry}
		*queue, w.waiting[c.address] = append(*queue, c), c
		if queue == &w.queue {
			w.ahead[source]++
		}
		if w.workers < maxWorkers {
			w.workers++
			w.running.Go(w.work)
		}
	}
}

func owned(a msg.Address) msg.Address {
	return msg.Address{Realm: a.Realm, Name: strings.Clone(a.Name)}
}

func (w *Waker) work() {
	for c := w.next(); c != nil; c = w.next() {
		if wait := time.Until(c.due); wait > 0 { // a timer that is already due can crash the race detector under synctest
			select {
			case <-time.After(wait):
			case <-w.stopping:
			}
		}
		w.mu.Lock()
		delete(w.waiting, c.address) // mail that is stored from now on needs another check
		w.mu.Unlock()
		if w.ctx.Err() != nil {
			w.Dropped.Add(1)
		} else {
			w.run(c)
		}
	}
}

// next returns the oldest check. If there is none, the worker must end.
func (w *Waker) next() *check {
	w.mu.Lock()
	defer w.mu.Unlock()
	var c *check
	switch {
	case len(w.queue) > 0:
		c, w.queue[0], w.queue = w.queue[0], nil, w.queue[1:]
		if w.ahead[c.source]--; w.ahead[c.source] == 0 {
			delete(w.ahead, c.source)
		}
	case len(w.behind) > 0:
		c, w.behind[0], w.behind = w.behind[0], nil, w.behind[1:]
	default:
		w.workers--
		w.queue, w.behind = nil, nil
	}
	return c
}

func (w *Waker) run(c *check) {
	marks, a := w.config.Marks, c.address
	if marks.Has(a) || !c.entry && !w.hasMail(c) || w.config.Online(a) || !marks.Set(a) {
		return
	}
	err := w.callHook(a)
	if err == nil {
		w.Reported.Add(1)
		return
	}
	if postponed, ok := errors.AsType[*retry.PostponedError](err); ok {
		marks.Clear(a)
		w.checkLater(c, postponed.Wait)
		w.warnings.Do(func() { w.config.Log.Warn("waking recipients is postponed", "err", err) })
		return
	}
	w.mu.Lock()
	w.resting.Put(a, struct{}{}, time.Now().Add(restTime))
	w.mu.Unlock()
	marks.Clear(a) // so that a later message tries again
	failed := w.Failed.Add(1)
	w.warnings.Do(func() {
		w.config.Log.Warn("cannot wake a recipient; the mail stays in the inbox", "err", err, "failures", failed)
	})
}

// hasMail reports whether the inbox has mail for c. Leased mail does not count until its lease ends.
func (w *Waker) hasMail(c *check) bool {
	count, _, err := w.config.Inbox.Count(w.ctx, c.address)
	if err != nil || count == 0 {
		return err != nil && c.since.IsZero() // it was there a moment ago
	}
	for e, err := range w.config.Inbox.Entries(w.ctx, c.address, 0) {
		if err != nil {
			return c.since.IsZero()
		}
		if count--; !e.Stored.Before(c.since) {
			return true
		}
	}
	if count > 0 {
		w.checkLater(c, leaseTime)
	}
	return false
}

// checkLater repeats a check, unless an earlier one for its address is already to be repeated.
func (w *Waker) checkLater(c *check, after time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.stopped || w.later[c.address] != nil {
		return
	}
	if len(w.later) == maxWaiting {
		w.Dropped.Add(1)
		return
	}
	w.later[c.address] = time.AfterFunc(after, func() {
		w.mu.Lock()
		delete(w.later, c.address)
		w.mu.Unlock()
		w.enqueue(c.address, c.since, netip.Prefix{}, c.entry)
	})
}

func (w *Waker) callHook(a msg.Address) (err error) {
	defer func() {
		if v := recover(); v != nil {
			err = fmt.Errorf("the hook panicked: %v", v)
		}
	}()
	ctx, cancel := context.WithTimeout(w.ctx, callTime)
	defer cancel()
	return w.config.Hook(ctx, a)
}

// Stop works off the queue for a short time, or until ctx is done, and waits for the workers. It may be
// called more than once.
func (w *Waker) Stop(ctx context.Context) {
	if w == nil {
		return
	}
	w.mu.Lock()
	if !w.stopped {
		w.stopped = true
		close(w.stopping)
		for _, timer := range w.later {
			timer.Stop()
		}
	}
	w.mu.Unlock()
	ctx, cancel := context.WithTimeout(ctx, stopTime)
	defer cancel()
	context.AfterFunc(ctx, w.cancel)
	w.running.Wait()
}
