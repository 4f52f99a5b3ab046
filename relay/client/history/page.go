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

	log        *Log
	cursor     Cursor
	before     uint64    // the seq up to which the earlier page goes, or zero
	deleted    *sync.Map // the IDs in the notices of this page and those around it
	unverified []stamp   // of this page and later ones, in order; their predecessors must be in earlier pages
}

// Latest returns the last n entries of a feed, where n is 0 to 10,000. To follow the log from there, pass the
// page's cursor to Read. It waits and fails as Read does. A relay of an earlier release sends the whole log
// for each page.
func (l *Log) Latest(ctx context.Context, n int) (*Page, error) {
	return l.page(ctx, n, logs.Anchor{Seq: endOfLog}, nil, new(sync.Map))
}

// UpTo returns the last n entries before a cursor. For the cursor of an entry, they end with that entry.
func (l *Log) UpTo(ctx context.Context, at Cursor, n int) (*Page, error) {
	if err := l.check(at); err != nil {
		return nil, err
	}
	return l.page(ctx, n, at.anchor, nil, new(sync.Map))
}

// Earlier returns the n entries before the page.
func (p *Page) Earlier(ctx context.Context, n int) (*Page, error) {
	return p.log.page(ctx, n, logs.Anchor{Seq: p.before}, p.unverified, p.deleted)
}

// Cursor returns the position after the page.
func (p *Page) Cursor() Cursor { return p.cursor }

// page returns the n entries up to an anchor. If that has no ID, its seq is only a bound.
func (l *Log) page(ctx context.Context, n int, last logs.Anchor, later []stamp, deleted *sync.Map) (*Page, error) {
	switch {
	case l.id.Kind() != logs.KindFeed:
		return nil, errNotFeed
	case n < 0 || n > maxPageEntries:
		return nil, fmt.Errorf("history: a page has 0 to %d entries, not %d", maxPageEntries, n)
	case last.Seq == 0:
		return &Page{log: l}, nil
	}
	s := selection{live: make(map[entryID]bool), deleted: deleted}
	var err error
	for r, isOldest := range l.backward(ctx, last.Seq, n, &err) {
		if s.add(r, isOldest); len(s.live) >= n {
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
	p := s.page(l.id, last, later)
	if p.log = l; n == 0 && len(s.records) > 0 { // the record only serves as the anchor
		p.Entries, p.More, p.before, p.unverified = nil, true, s.records[0].anchor.Seq, later
	}
	return p, nil
}

// A selection collects the records of a page. It does no I/O.
type selection struct {
	records []*record // the latest first
	more    bool
	live    map[entryID]bool
	deleted *sync.Map
}

// add takes the record before the others. A relay may have sent an entry just before it was deleted,
// and its author may have stored copies.
func (s *selection) add(r *record, isOldest bool) {
	s.records, s.more = append(s.records, r), !isOldest
	if r.deletes != (entryID{}) {
		s.deleted.Store(r.deletes, nil)
		delete(s.live, r.deletes)
	} else if _, deleted := s.deleted.Load(r.id); len(r.items) > 0 && !deleted {
		s.live[r.id] = true
	}
}

func (s *selection) page(log logs.ID, last logs.Anchor, later []stamp) *Page {
	p := &Page{More: s.more, deleted: s.deleted}
	q := newSequencer(log, Cursor{progress: progress{partial: s.more}})
	q.anyStart = s.more
	read := make(map[runName]uint32) // the last numbers, also of the runs that the cursor forgets
	q.unverified = func(e stamp) {
		if needed := e.needs(); read[needed.run] == 0 && q.cursor.partial {
			p.unverified = append(p.unverified, e)
		} else if read[needed.run] < needed.number {
			q.gap = true
		}
	}
	for _, r := range slices.Backward(s.records) {
		if e := q.take(r); e != nil && e.ID != "" && s.live[r.id] {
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
			if q.cursor.judge(e) == afterGap {
				q.gap = true
			} else {
				q.unverified(e)
			}
		}
	}
	if q.gap {
		p.Entries = append(p.Entries, q.finish(new(Entry)))
	}
	p.cursor, p.unverified = q.cursor, p.unverified[:min(len(p.unverified), maxRuns)]
	return p
}
