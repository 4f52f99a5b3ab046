package history

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/sotto-relay/sotto/internal/wire/logs"
)

const maxPageEntries = 10_000

var errNotFeed = errors.New("history: only a feed has pages and deletions; a document is read as a whole, and shortened with Log.Snapshot")

// A Page is a part of a feed.
type Page struct {
	// Entries are those with items, the oldest first. A gap after the last is reported by one more without items.
	Entries []*Entry

	More bool // the log goes further back, so Earlier may find entries

	// Expired says that the log begins with this page, and that the group is older than the relay keeps entries: any earlier
	// ones have expired. It tells a chat whose entries have all expired from that of a new group.
	Expired bool

	log    *Log
	cursor Cursor
	before uint64 // the seq up to which the earlier page goes, or zero
	trail  trail
}

// A trail is what a page passes on to the one before it.
type trail struct {
	deleted *sync.Map // the IDs in the notices of this page and those around it
	// unverified holds, in order, the stamps from this page and later ones whose predecessors must be in earlier pages.
	unverified []stamp
	walk       walk
}

func (l *Log) newTrail() trail { return trail{deleted: new(sync.Map), walk: walk{limits: l.limits}} }

// Latest returns the last n entries of a feed, where n is 0 to 10,000. To follow the log from there, pass the
// page's cursor to Read. It waits and fails as Read does. It also fails if it has to pass
// over 131,072 entries that it cannot show, or over 1 GiB.
func (l *Log) Latest(ctx context.Context, n int) (*Page, error) {
	return l.page(ctx, n, logs.Anchor{Seq: endOfLog}, l.newTrail())
}

// UpTo returns the last n entries before a cursor. For the cursor of an entry, they end with that entry.
func (l *Log) UpTo(ctx context.Context, at Cursor, n int) (*Page, error) {
	if err := l.check(at); err != nil {
		return nil, err
	}
	return l.page(ctx, n, at.anchor, l.newTrail())
}

// Earlier returns the n entries before the page.
func (p *Page) Earlier(ctx context.Context, n int) (*Page, error) {
	return p.log.page(ctx, n, logs.Anchor{Seq: p.before}, p.trail)
}

// Cursor returns the position after the page.
func (p *Page) Cursor() Cursor { return p.cursor }

// page returns the n entries up to an anchor. If that has no ID, its seq is only a bound.
func (l *Log) page(ctx context.Context, n int, last logs.Anchor, t trail) (*Page, error) {
	switch {
	case l.id.Kind() != logs.KindFeed:
		return nil, errNotFeed
	case n < 0 || n > maxPageEntries:
		return nil, fmt.Errorf("history: a page has 0 to %d entries, not %d", maxPageEntries, n)
	case last.Seq == 0:
		return &Page{log: l}, nil
	}
	s := newSelection(t.deleted)
	var err error
	for r, isOldest := range l.backward(ctx, &t.walk, last.Seq, n, &err) {
		s.add(r, isOldest)
		err = t.walk.checkHeld(len(s.records) - len(s.live))
		if err != nil || len(s.live) >= n {
			break
		}
	}
	if err != nil {
		return nil, err
	}
	for _, r := range s.records {
		if r.err != nil && n > 0 {
			l.parts.Drop(r.signer, r.err)
		}
	}
	p := s.page(l.id, last, t.unverified)
	if n == 0 && len(s.records) > 0 { // the record only serves as the anchor
		p.Entries = nil
		p.More = true
		p.before = s.records[0].anchor.Seq
		p.trail.unverified = t.unverified
	} else if p.before != 0 && slices.ContainsFunc(p.Entries, func(e *Entry) bool { return e.Gap }) {
		s.preceding, err = l.lookBack(ctx, p.before)
		if err != nil {
			return nil, err
		}
		p = s.page(l.id, last, t.unverified)
	}
	p.log = l
	p.Expired = !p.More && t.walk.outlived
	p.trail.walk = t.walk.next()
	return p, nil
}

// lookBack returns the last few entries up to a seq. A cursor goes by times to tell whether a predecessor should be in
// its page, and writers that post at once can have one just before it that is younger than some within.
func (l *Log) lookBack(ctx context.Context, upTo uint64) (found map[counter]bool, err error) {
	found = make(map[counter]bool)
	w := walk{limits: l.limits}
	for r := range l.backward(ctx, &w, upTo, burstRuns, &err) {
		if r.isValid() {
			found[r.stamp.counter] = true
		}
		if w.entries == burstRuns {
			break
		}
	}
	return found, err
}

// A selection collects the records of a page. Only the oldest copy of an entry that is not deleted keeps its items.
// It does no I/O.
type selection struct {
	records   []*record // the latest first
	more      bool
	live      map[entryID]*record // live holds the records that keep their items.
	deleted   *sync.Map
	preceding map[counter]bool // see sequencer
}

func newSelection(deleted *sync.Map) *selection {
	return &selection{live: make(map[entryID]*record), deleted: deleted}
}

// add takes the record before the others. A relay may have sent an entry just before it was deleted,
// and its author may have stored copies.
func (s *selection) add(r *record, isOldest bool) {
	s.records = append(s.records, r)
	s.more = !isOldest
	_, isDeleted := s.deleted.Load(r.id)
	switch {
	case r.deletes != entryID{}:
		s.deleted.Store(r.deletes, nil)
		s.omit(r.deletes)
		r.items = nil
	case isDeleted || len(r.items) == 0:
		r.items = nil
	default:
		s.omit(r.id)
		s.live[r.id] = r
	}
}

// omit drops the items that the selection has for an ID.
func (s *selection) omit(id entryID) {
	r := s.live[id]
	if r != nil {
		r.items = nil
		delete(s.live, id)
	}
}

func (s *selection) page(log logs.ID, last logs.Anchor, later []stamp) *Page {
	p := &Page{More: s.more, trail: trail{deleted: s.deleted}}
	q := newSequencer(log, Cursor{progress: progress{partial: s.more}})
	q.anyStart = s.more
	q.preceding = s.preceding
	read := make(map[runName]uint32) // the last numbers, also of the runs that the cursor forgets
	q.unverified = func(e stamp) {
		if needed := e.needs(); read[needed.run] == 0 && q.cursor.partial {
			p.trail.unverified = append(p.trail.unverified, e)
		} else if read[needed.run] < needed.number {
			q.gap = true
		}
	}
	for _, r := range slices.Backward(s.records) {
		e := q.take(r)
		if e != nil && e.ID != "" {
			p.Entries = append(p.Entries, q.finish(e))
		}
		read[r.stamp.run] = max(read[r.stamp.run], r.stamp.number)
	}
	if len(s.records) == 0 {
		q.gap = last.Seq != endOfLog // there were entries, and they have expired
	} else {
		if s.more {
			p.before = s.records[len(s.records)-1].anchor.Seq - 1
		}
		q.gap = q.gap || last.ID != [16]byte{} && last != s.records[0].anchor
		for _, e := range later {
			if q.judge(e) == afterGap {
				q.gap = true
			} else {
				q.unverified(e)
			}
		}
	}
	if q.gap {
		p.Entries = append(p.Entries, q.finish(new(Entry)))
	}
	p.cursor = q.cursor
	p.trail.unverified = p.trail.unverified[:min(len(p.trail.unverified), maxRuns)]
	return p
}
