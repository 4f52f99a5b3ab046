package logstore

import (
	"cmp"
	"context"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay/internal/sendq"
)

// idleTime is how long after the last entry a tail may drop those that it has kept for slow readers.
const idleTime = 10 * time.Second

// A tail passes the new entries of a log to all its reads. It gets them from the appender, or else from the store, and
// keeps them only for the reads that cannot take them at once. It is safe for concurrent use.
//
// After a large page, the tail is paused until a read is ready for more. Otherwise the next page would displace that
// one before slow readers have taken it, and each of them would load it again.
type tail struct {
	group *group
	log   logs.ID
	users int       // guarded by keeper.mu
	state turnState // guarded by refresher.mu
	share cacheShare

	wakes    atomic.Uint64 // counts the events after which the store may have more
	outdated atomic.Bool   // entries may have been replaced since they were read

	// These are for documents; see snapshot.go and watch.go.
	unchecked      atomic.Bool                     // no read has called wantsSnapshot since the last delivery
	youngUntil     atomic.Int64                    // Unix time before which no entry is half expired
	snapshot       atomic.Pointer[snapshotVersion] // nil until it is loaded; replaced under group.loading
	snapshotDoubts atomic.Uint64                   // counts the events after which the snapshot may be another
	checking       lock                            // see snapshotID

	mu      sync.Mutex  // guards the rest, and is never held during I/O
	reads   *read       // the first of a list
	count   int         // count is the number of reads.
	cancel  func()      // ends the refresh that is reading the store, or is nil
	placed  bool        // base is set, because a read has reached the end of the log
	paused  bool        // see above
	atEnd   bool        // the last read of the store has reached the end of the log
	filled  uint64      // the value of wakes before that read
	base    logs.Anchor // the entry before entries
	entries []logs.Entry
	bytes   int
	latest  int       // the part of bytes that was added last
	grown   time.Time // grown is when entries were last added.
}

func newTail(g *group, log logs.ID) *tail {
	t := &tail{group: g, log: log}
	if log.Kind() == logs.KindDocument {
		t.checking = newLock()
	}
	return t
}

func (t *tail) add(r *read) {
	t.mu.Lock()
	defer t.mu.Unlock()
	r.next = t.reads
	if r.next != nil {
		r.next.previous = r
	}
	t.reads = r
	t.count++
}

func (t *tail) remove(r *read) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if r.previous != nil {
		r.previous.next = r.next
	} else {
		t.reads = r.next
	}
	if r.next != nil {
		r.next.previous = r.previous
	}
	r.previous, r.next = nil, nil
	t.count--
	if t.count == 0 && t.cancel != nil {
		t.cancel()
	}
}

// wake has the tail look for new entries in the store. It does not block.
func (t *tail) wake() {
	t.wakes.Add(1)
	t.group.keeper.refresher.add(t)
}

// place tells the tail where a read has found the end of the log. wakes is its value from before that read.
func (t *tail) place(end logs.Anchor, wakes uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.placed {
		t.reset(end)
		t.placed, t.atEnd, t.filled = true, true, wakes
	}
	t.resume()
}

// extend adds an entry that has just been stored, and reports whether it could. That requires that it directly follows
// the tail's last one. The caller must then call deliverSoon, and otherwise wake.
func (t *tail) extend(e logs.Entry, previous uint64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.paused || !t.isComplete() || previous == 0 || previous != t.end().Seq {
		return false
	}
	t.push([]logs.Entry{e}, len(e.Frame))
	return true
}

// maxDirectReads is for how many reads the appender delivers. Everybody's confirmations wait for that, so larger
// groups are left to the refresher.
const maxDirectReads = 32

// deliverSoon passes on what extend has added. It leaves the writes to f.
func (t *tail) deliverSoon(f *sendq.Flusher) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.count <= maxDirectReads {
		t.deliver(t.group.known(), f)
		return
	}
	t.trim()
	t.group.keeper.refresher.add(t)
}

// refresh reads the next page from the store if there may be one, and delivers. Only the refresher calls it.
func (t *tail) refresh(f *sendq.Flusher) {
	k := t.group.keeper
	ctx, cancel := context.WithCancel(k.Context)
	defer cancel()
	wakes := t.wakes.Load()
	end, reader := t.beginRefresh(cancel)
	if reader == nil {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.deliver(t.group.known(), f)
		return
	}

	var p page
	load, err := k.Loads.Hold(ctx, reader.conn.Source(), nil, reader.loadBytes())
	defer load.Release()
	if err == nil {
		p, err = t.load(ctx, end, math.MaxInt)
	}
	if p.bytes <= sendq.SmallPageBytes { // other loads need not wait for the roster
		load.Release()
	}
	roster, _ := t.group.current(ctx)

	t.mu.Lock()
	defer t.mu.Unlock()
	t.cancel = nil
	if err == nil {
		t.fill(p, wakes)
	} else { // each read asks the store itself, and so gets its own answer
		t.placed = false
		t.reset(logs.Anchor{})
	}
	t.deliver(roster, f)
}

// beginRefresh returns the tail's last entry, and the session whose source is charged for loading what follows. That is
// nil if nothing is to be loaded. Otherwise nobody else adds an entry until the refresh has ended.
func (t *tail) beginRefresh(cancel func()) (end logs.Anchor, reader *Session) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.outdated.Swap(false) {
		t.reset(t.end())
	}
	if t.reads == nil || !t.placed || t.paused || t.isComplete() {
		return t.end(), nil
	}
	t.cancel = cancel
	return t.end(), t.reads.session
}

// pageAfter returns the page after an anchor, if the tail has that anchor.
func (t *tail) pageAfter(after logs.Anchor, credit int) (p page, ok bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	p, ok = t.cached(after, credit)
	p.entries = slices.Clone(p.entries) // trim clears them
	if ok && len(p.entries) == 0 && t.paused {
		t.resume()
	}
	return p, ok
}

// The callers of the remaining methods hold t.mu.

// deliver offers the entries to each read, and schedules those that have to take them in a turn of their own. roster
// is at least as new as the entries, or nil.
func (t *tail) deliver(roster *storedRoster, f *sendq.Flusher) {
	t.unchecked.Store(true)
	// A turn also renews the roster, reports a move, and looks after a document's snapshot.
	needTurns := roster == nil || roster.move != nil || t.group.keeper.needsRenewal(roster.expires) ||
		t.log.Kind() != logs.KindFeed
	allServed := true
	for r := t.reads; r != nil; r = r.next {
		served := !needTurns && r.sendNow(roster.ID, f)
		if !served || t.paused { // the first read that has room again resumes the tail
			r.session.schedule(r)
		}
		allServed = allServed && served
	}
	if allServed {
		t.reset(t.end())
	} else {
		t.trim()
	}
}

// fill adds a page from the store.
func (t *tail) fill(p page, wakes uint64) {
	switch {
	case len(p.entries) == 0:
		if time.Since(t.grown) > idleTime {
			t.reset(p.next)
		}
	case p.isSnapshot():
		t.reset(p.next)
	default:
		if slices.ContainsFunc(p.entries, cameInDelete) { // its announcement may be late, or lost with its node
			t.reset(t.end())
		}
		t.push(p.entries, p.bytes)
	}
	t.filled, t.atEnd = wakes, p.atEnd
	t.paused = p.bytes > sendq.SmallPageBytes
	if !t.paused && !p.atEnd {
		t.resume()
	}
}

// resume has the next page loaded, if there may be one.
func (t *tail) resume() {
	t.paused = false
	if !t.isComplete() {
		t.group.keeper.refresher.add(t)
	}
}

func (t *tail) push(entries []logs.Entry, bytes int) {
	t.entries = append(t.entries, entries...)
	t.bytes += bytes
	t.latest, t.grown = bytes, time.Now()
}

// trim drops the oldest entries beyond the limits.
func (t *tail) trim() {
	limit := t.share.set(&t.group.keeper.cached, min(t.bytes, max(tailBytes, t.latest)))
	for t.bytes > limit {
		t.base, t.bytes = anchorOf(t.entries[0]), t.bytes-len(t.entries[0].Frame)
		t.entries[0], t.entries = logs.Entry{}, t.entries[1:]
	}
}

// reset drops all entries.
func (t *tail) reset(base logs.Anchor) {
	t.base, t.entries, t.bytes = base, nil, 0
	t.share.set(&t.group.keeper.cached, 0)
}

// isComplete reports whether the store has no later entry, as far as this node has heard.
func (t *tail) isComplete() bool { return t.placed && t.atEnd && t.filled == t.wakes.Load() }

func (t *tail) end() logs.Anchor {
	if len(t.entries) == 0 {
		return t.base
	}
	return anchorOf(t.entries[len(t.entries)-1])
}

// cached is pageAfter, with entries that are valid only until t.mu is released.
func (t *tail) cached(after logs.Anchor, credit int) (p page, ok bool) {
	if !t.placed || t.outdated.Load() {
		return page{}, false
	}
	rest := t.entries
	if after != t.base {
		i, found := slices.BinarySearchFunc(rest, after.Seq, func(e logs.Entry, seq uint64) int { return cmp.Compare(e.Seq, seq) })
		if !found || anchorOf(rest[i]) != after {
			return page{}, false
		}
		rest = rest[i+1:]
	}
	p.next = after
	for len(p.entries) < len(rest) && p.hasRoom(rest[len(p.entries)], credit) {
		e := rest[len(p.entries)]
		p.entries, p.bytes, p.next = rest[:len(p.entries)+1], p.bytes+len(e.Frame), anchorOf(e)
	}
	p.atEnd = len(p.entries) == len(rest) && t.atEnd
	return p, true
}
