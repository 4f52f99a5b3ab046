package history

import (
	"time"

	"github.com/sotto-relay/sotto/internal/wire/logs"
)

// A sequencer moves a cursor through records. It drops repeats and notes gaps, and does no I/O.
type sequencer struct {
	cursor Cursor
	isFeed bool

	gap      bool      // the next entry has to report one
	lost     bool      // the anchor was gone, and nothing has been read since
	anyStart bool      // the first entry need not begin the log: that was empty, or this is a page
	latest   time.Time // latest is the time of the last entry that was read.
	reread   reread

	// unverified, if not nil, gets the entries whose predecessors could not be checked.
	unverified func(stamp)

	// preceding has entries that were found just before the first record, if the records are those of a page.
	preceding map[counter]bool
}

func newSequencer(log logs.ID, from Cursor) *sequencer {
	from.log = tagOf(log)
	s := &sequencer{cursor: from, isFeed: log.Kind() == logs.KindFeed}
	if from.anchor == (logs.Anchor{}) && !from.isZero() { // it lost its anchor in a log that was empty
		s.reread = newReread(from, s.isFeed, time.Now())
	}
	return s
}

func (s *sequencer) anchor() logs.Anchor { return s.cursor.anchor }

func (s *sequencer) loseAnchor() {
	earlier := s.reread.seq
	s.reread = newReread(s.cursor, s.isFeed, time.Now())
	s.reread.seq = max(s.reread.seq, earlier)
	s.anyStart = false
	s.cursor.anchor, s.cursor.partial, s.lost = logs.Anchor{}, true, true
}

// judge is the cursor's verdict, unless that misses an entry that is known to precede.
func (s *sequencer) judge(e stamp) verdict {
	v := s.cursor.judge(e)
	if v == afterGap && s.preceding[e.needs()] {
		return unverified
	}
	return v
}

// take moves the cursor past a record. It returns nil if there is nothing to yield.
func (s *sequencer) take(r *record) *Entry {
	c := &s.cursor
	isFirst, isAnchor := c.anchor == logs.Anchor{}, c.anchor.ID == r.anchor.ID
	if s.lost || isFirst && !s.anyStart && !(r.isValid() && r.head.foundEmpty) {
		s.gap, c.partial = true, true // one report stands for all that precedes
	}
	if s.lost, c.anchor = false, r.anchor; !r.isValid() {
		return nil
	}

	if s.anyStart { // the reader has caught up, so this entry was stored since
		s.reread = reread{}
	}
	v := s.judge(r.stamp)
	if s.reread.covers(r, v, c.progress) {
		s.gap = s.gap || s.reread.leading || v != repeated // a wrong clock, or a stay at another relay, can make it look old
		v = repeated
	}
	if v == suspect && isAnchor { // a snapshot's own, which an import has renumbered
		v = repeated
	}
	switch v {
	case repeated:
		s.reread.hasOld = true
		return nil
	case afterGap, suspect:
		s.gap, c.partial = true, c.partial || isFirst
	case unverified:
		if s.unverified != nil {
			s.unverified(r.stamp)
		}
	}
	s.reread.noteNew()
	c.progress, s.latest = c.after(r.stamp.position, s.isFeed), r.head.time

	e := &Entry{From: r.signer, Time: r.head.time, Former: r.former}
	switch {
	case r.deletes != entryID{}:
		e.Deleted = r.deletes.String()
	case len(r.items) > 0:
		e.ID, e.Items = r.id.String(), r.items
	default:
		return nil
	}
	return e
}

// finish gives an entry the cursor, and the gap that is still to be reported.
func (s *sequencer) finish(e *Entry) *Entry {
	e.Gap, e.cursor, s.gap = s.gap, s.cursor, false
	return e
}
