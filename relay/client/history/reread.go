package history

import (
	"slices"
	"time"
)

// A reread recognizes old entries when a reader has to begin again with the oldest one, as at a relay that was restored
// or that the group has returned to. It goes by times for the runs that the cursor does not know (spec logs.md, "Gaps").
type reread struct {
	seq     uint64     // that of the lost anchor
	leading bool       // this is a feed, and no entry has been new yet
	read    []position // those of a partial cursor, the latest first, unless they are dated in the future
}

func newReread(from Cursor, isFeed bool, now time.Time) reread {
	r := reread{seq: from.anchor.Seq, leading: isFeed}
	if from.partial {
		isFuture := func(p position) bool { return p.time > millis(now)+clockMargin }
		r.read = slices.DeleteFunc(slices.Clone(from.recent), isFuture)
	}
	return r
}

// covers reports whether a record comes before the place that the reader had reached.
func (r reread) covers(e *record, v verdict, isKnownRun bool) bool {
	// The seq of another relay's anchor says nothing, so the first entries may be old whatever their seq.
	isBeforeAnchor := e.anchor.Seq <= r.seq
	switch {
	case !isBeforeAnchor && !r.leading:
		return false
	case v == suspect:
		return true
	case isKnownRun || len(r.read) == 0:
		return false
	}
	// Clocks differ, so the author's own last entry is the best one to compare with.
	own := slices.IndexFunc(r.read, func(p position) bool { return p.author == e.stamp.author })
	last := r.read[max(own, 0)].time
	return e.stamp.time < last || isBeforeAnchor && e.stamp.time == last
}
