package logstore

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/internal/wire/logs"
)

// tailBytes limits the frames that one tail keeps in memory, unless its last page is larger.
const tailBytes = 4 * pageBytes

// idleTime is how long after the last entry a tail may drop those that it has.
const idleTime = 10 * time.Second

// A tail holds the latest entries of a log for the readers that have caught up. The first of them to be
// woken reads the store for all. It is safe for concurrent use.
type tail struct {
	group *group
	log   logs.ID
	reads *read // the first of a list; guarded by keeper.mu
	share cacheShare

	wakes      atomic.Uint64
	outdated   atomic.Bool  // entries may have been replaced since they were read
	youngUntil atomic.Int64 // Unix time before which no entry is half expired

	snapshot       atomic.Pointer[snapshotVersion] // nil until it is loaded; replaced under group.loading
	snapshotDoubts atomic.Uint64                   // counts the events after which the snapshot may be another

	filling lock        // guards the rest
	placed  bool        // base is set
	atEnd   bool        // the last read of the store has reached the end of the log
	base    logs.Anchor // the entry before entries
	entries []logs.Entry
	bytes   int
	grown   time.Time // when entries last did
	filled  uint64    // the value of wakes before the store was last read
}

func newTail(g *group, log logs.ID) *tail {
	return &tail{group: g, log: log, filling: newLock()}
}

// add and remove change the list of reads. The caller holds keeper.mu.
func (t *tail) add(r *read) {
	if r.tail, r.next = t, t.reads; r.next != nil {
		r.next.previous = r
	}
	t.reads = r
}

func (t *tail) remove(r *read) {
	if r.previous != nil {
		r.previous.next = r.next
	} else {
		t.reads = r.next
	}
	if r.next != nil {
		r.next.previous = r.previous
	}
	r.previous, r.next = nil, nil
}

// wake schedules all reads. The caller holds keeper.mu.
func (t *tail) wake() {
	t.wakes.Add(1)
	for r := t.reads; r != nil; r = r.next {
		r.session.schedule(r)
	}
}

// pageAfter is group.pageAfter. fromStore reports whether this call has read the store.
func (t *tail) pageAfter(ctx context.Context, m *turnMemory, after logs.Anchor, credit int) (p page, fromStore bool, err error) {
	if err := t.filling.acquire(ctx); err != nil {
		return page{}, false, err
	}
	if !t.placed {
		t.reset(after)
	}
	if t.outdated.Swap(false) {
		t.reset(t.end())
	}
	if end := t.end(); after.Seq > end.Seq || after == end && !t.isComplete() {
		fromStore, err = true, t.fill(ctx, m)
	}
	p, ok := t.cached(after, credit)
	if errors.Is(err, errAnchorGone) || err == nil && !ok && after.Seq >= t.end().Seq {
		t.reset(logs.Anchor{})
		t.placed, ok, err = false, false, nil
	}
	t.filling.release()
	if ok || err != nil {
		return p, fromStore, err
	}
	p, err = t.group.pageAfter(ctx, m, t.log, after, credit)
	return p, true, err
}

func (t *tail) isComplete() bool { return t.atEnd && t.filled == t.wakes.Load() }

func (t *tail) end() logs.Anchor {
	if len(t.entries) == 0 {
		return t.base
	}
	return anchorOf(t.entries[len(t.entries)-1])
}

func (t *tail) reset(base logs.Anchor) {
	t.placed, t.base, t.entries, t.bytes, t.atEnd = true, base, nil, 0, false
	t.share.set(&t.group.keeper.cached, 0)
}

// fill adds the next page from the store, and drops the oldest entries beyond the limits.
func (t *tail) fill(ctx context.Context, m *turnMemory) error {
	wakes := t.wakes.Load()
	p, err := t.group.pageAfter(ctx, m, t.log, t.end(), math.MaxInt)
	switch {
	case err != nil:
		return err
	case len(p.entries) == 0:
		if time.Since(t.grown) > idleTime {
			t.reset(p.next)
		}
	case anchorOf(p.entries[len(p.entries)-1]) != p.next: // a snapshot
		t.reset(p.next)
	default:
		if slices.ContainsFunc(p.entries, cameInDelete) { // its announcement may be late, or lost with its node
			t.reset(t.end())
		}
		t.entries, t.bytes, t.grown = append(t.entries, p.entries...), t.bytes+p.bytes, time.Now()
	}
	t.filled, t.atEnd = wakes, p.atEnd
	for limit := t.share.set(&t.group.keeper.cached, min(t.bytes, max(tailBytes, p.bytes))); t.bytes > limit; {
		t.base, t.bytes = anchorOf(t.entries[0]), t.bytes-len(t.entries[0].Frame)
		t.entries[0], t.entries = logs.Entry{}, t.entries[1:]
	}
	return nil
}

// cached returns the page after an anchor, if the tail has that anchor.
func (t *tail) cached(after logs.Anchor, credit int) (p page, ok bool) {
	rest := t.entries
	if after != t.base {
		i, found := slices.BinarySearchFunc(rest, after.Seq, func(e logs.Entry, seq uint64) int { return cmp.Compare(e.Seq, seq) })
		if !found || anchorOf(rest[i]) != after {
			return page{}, false
		}
		rest = rest[i+1:]
	}
	p.next = after
	for len(rest) > 0 && p.add(rest[0], credit) {
		rest = rest[1:]
	}
	p.atEnd = len(rest) == 0 && t.atEnd
	p.stale = !t.isComplete()
	return p, true
}

// A cacheBudget is the memory that the tails of a server use.
type cacheBudget struct {
	limit int

	mu   sync.Mutex
	used int
}

// A cacheShare is one tail's part of the budget, whose lock guards it.
type cacheShare struct {
	bytes  int
	closed bool
}

// set changes the share to at most n bytes, and returns the result.
func (s *cacheShare) set(b *cacheBudget, n int) int {
	b.mu.Lock()
	defer b.mu.Unlock()
	free := b.limit - b.used + s.bytes
	if n > tailBytes && n > free/2 { // large entries must leave room for the tails of other logs
		n = 0
	}
	if n = min(n, free); s.closed {
		n = 0
	}
	b.used, s.bytes = b.used+n-s.bytes, n
	return n
}

func (s *cacheShare) close(b *cacheBudget) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.used -= s.bytes
	*s = cacheShare{closed: true}
}
