// Package putretry repeats a put that a store has failed, so that the sender's next message does not overtake it
// (spec inbox.md, "Failing calls").
package putretry

import (
	"context"
	"errors"
	"hash/maphash"
	"sync"

	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/inbox"
)

// IsFailure reports whether an error of a store is a malfunction, rather than a refusal or the result of shutting down.
func IsFailure(err error) bool {
	if err == nil {
		return false
	}
	for _, expected := range []error{
		inbox.ErrInboxFull, inbox.ErrSenderQuota, inbox.ErrExpired, inbox.ErrOutOfTurn, context.Canceled,
		inbox.ErrStorageFull,   // see relay.Server.OnLimit
		cluster.ErrUnavailable, // the node reports that itself
	} {
		if errors.Is(err, expected) {
			return false
		}
	}
	return true
}

// A Store is the part of inbox.Store that a Repeater calls.
type Store interface {
	Put(ctx context.Context, e *inbox.Entry, q inbox.Quota, done func(inbox.Result))
}

// A Repeater is safe for concurrent use, but the puts from one sender to one recipient must be made one after another.
type Repeater struct {
	failed func(error)
	seed   maphash.Seed
	lanes  [512]lane
}

// New returns a Repeater that passes the errors which it hides to failed. That must not block.
func New(failed func(error)) *Repeater {
	return &Repeater{failed: failed, seed: maphash.MakeSeed()}
}

// A lane follows the puts from one sender to one recipient. Several pairs may share it, which at worst prevents a repeat.
type lane struct {
	// order is held for reading during a first attempt, and for writing from a late failure until it has been repeated.
	order sync.RWMutex

	mu      sync.Mutex
	failing bool        // the last result was a failure, which a repeat would overtake
	newest  *call       // the last put, while it waits for its result
	saved   *savedEntry // the entry of newest, whose memory the caller has reused
}

// A call is a put in progress.
type call struct {
	repeater *Repeater
	lane     *lane
	ctx      context.Context
	store    Store
	quota    inbox.Quota
	done     func(inbox.Result)

	// These are guarded by lane.mu.
	returned bool          // from Store.Put
	finished bool          // the first attempt has a result
	early    *inbox.Result // a failure that was reported before Store.Put had returned
}

// Put calls store.Put, and calls it once more after a failure. It does not if a later put has begun meanwhile, if the
// previous one has failed too, or if e has no ID by which the store could recognize it. e.To must not change.
func (r *Repeater) Put(ctx context.Context, store Store, e *inbox.Entry, q inbox.Quota, done func(inbox.Result)) {
	if e.ID == (inbox.ID{}) {
		store.Put(ctx, e, q, done)
		return
	}
	hash := maphash.String(r.seed, e.To.Name) + 3*maphash.String(r.seed, e.From.Name)
	l := &r.lanes[hash%uint64(len(r.lanes))]
	c := &call{repeater: r, lane: l, ctx: ctx, store: store, quota: q, done: done}

	l.order.RLock()
	store.Put(ctx, e, q, c.finishFirst)
	l.mu.Lock()
	l.order.RUnlock()
	c.returned = true
	if c.finished {
		l.forgetNewest()
	} else {
		l.setNewest(c, e)
	}
	early := c.early
	l.mu.Unlock()

	if early != nil {
		store.Put(ctx, e, q, func(second inbox.Result) { c.finishSecond(*early, second) })
	}
}

func (c *call) finishFirst(result inbox.Result) {
	if !c.arrangeRepeat(result) {
		c.done(result)
	}
}

// arrangeRepeat records the result of the first attempt, and reports whether there will be a second.
func (c *call) arrangeRepeat(result inbox.Result) bool {
	l := c.lane
	l.mu.Lock()
	defer l.mu.Unlock()
	c.finished = true
	failed := IsFailure(result.Err)
	switch {
	case !failed || l.failing:
	case !c.returned:
		c.early = new(result)
		return true
	case l.newest == c && l.order.TryLock():
		go c.repeatLate(l.saved.entry(), result) // the store may hold a lock during its callback
		l.newest, l.saved = nil, nil
		return true
	}
	l.failing = failed
	if l.newest == c {
		l.forgetNewest()
	}
	return false
}

// repeatLate makes the second attempt, and unlocks lane.order.
func (c *call) repeatLate(e *inbox.Entry, first inbox.Result) {
	unlock := sync.OnceFunc(c.lane.order.Unlock)
	defer unlock()
	c.store.Put(c.ctx, e, c.quota, func(second inbox.Result) {
		unlock() // done may need a lock that the caller of a waiting Put holds
		c.finishSecond(first, second)
	})
}

func (c *call) finishSecond(first, second inbox.Result) {
	c.lane.mu.Lock()
	c.lane.failing = IsFailure(second.Err)
	c.lane.mu.Unlock()
	c.repeater.failed(first.Err)

	// If the first attempt has stored the entry after all, nobody has been told of it yet.
	second.Repeat = false
	second.Expired = append(second.Expired, first.Expired...)
	c.done(second)
}

// setNewest copies e. A run of puts reuses one buffer. The caller holds mu.
func (l *lane) setNewest(c *call, e *inbox.Entry) {
	if l.saved == nil {
		l.saved = savedEntries.Get().(*savedEntry)
	}
	l.newest = c
	l.saved.set(e)
}

// forgetNewest frees the copy. The caller holds mu.
func (l *lane) forgetNewest() {
	if l.saved != nil {
		savedEntries.Put(l.saved)
	}
	l.newest, l.saved = nil, nil
}

// A savedEntry is a copy of an entry in reusable memory.
type savedEntry struct {
	header     inbox.Entry // without From.Name and Data
	from, data []byte
}

var savedEntries = sync.Pool{New: func() any { return new(savedEntry) }}

func (s *savedEntry) set(e *inbox.Entry) {
	s.header = *e
	s.header.From.Name, s.header.Data = "", nil
	s.from = append(s.from[:0], e.From.Name...)
	s.data = append(s.data[:0], e.Data...)
}

// entry returns an entry that shares the memory of s.
func (s *savedEntry) entry() *inbox.Entry {
	e := s.header
	e.From.Name, e.Data = string(s.from), s.data
	return &e
}
