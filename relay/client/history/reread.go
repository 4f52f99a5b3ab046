package history

import (
	"slices"
	"time"
)

// A reread recognizes old entries when a reader has to begin again with the oldest one, as at a relay that was restored
// or that the group has returned to. It goes by times for the runs that the cursor does not know (spec logs.md, "Gaps").
type reread struct {
	seq     uint64     // seq is the seq of the lost anchor.
	leading bool       // this is a feed, and no entry has been new yet
	hasOld  bool       // an entry has been dropped
	read    []position // read holds the positions of a partial cursor, the latest first, except those dated in the future.
	future  uint64     // later times come from a wrong clock
}

func newReread(from Cursor, isFeed bool, now time.Time) reread {
	r := reread{seq: from.anchor.Seq, leading: isFeed, future: millis(now) + clockMargin}
	if from.partial {
		isFuture := func(p position) bool { return p.time > r.future }
		r.read = slices.DeleteFunc(slices.Clone(from.recent), isFuture)
	}
	return r
}

// covers reports whether a record comes before the place that the reader had reached.
func (r reread) covers(e *record, v verdict, p progress) bool {
	// The seq of another relay's anchor says nothing, so the first entries may be old whatever their seq.
	isBeforeAnchor := e.anchor.Seq <= r.seq
	last, _ := p.last(e.stamp.run)
	previous, _ := p.last(e.stamp.previous.run)
	followsKnown := last != 0 || previous != 0 && previous <= e.stamp.previous.number
	latest, _ := p.span(e.stamp.author)
	switch {
	case !isBeforeAnchor && !r.leading:
		return false
	case v == suspect:
		return true
	case followsKnown:
		return false
	case e.stamp.time < latest.horizon && latest.horizon <= r.future: // not suspect if the author's latest was sent late
		return true
	case len(r.read) == 0:
		return false
	}
	// What is left are the entries before the cursor began, which are older than all that it has. The author's own
	// positions allow for a slow clock.
	began := r.read[len(r.read)-1].time
	for _, known := range r.read {
		if known.author == e.stamp.author {
			began = min(began, known.time)
		}
	}
	return e.stamp.time < began || isBeforeAnchor && e.stamp.time == began
}

// noteNew records that an entry is new. A feed that begins with one has no old ones.
func (r *reread) noteNew() {
	if r.leading && !r.hasOld {
		*r = reread{}
	}
	r.leading = false
}
