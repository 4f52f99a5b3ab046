package history

import (
	"errors"
	"fmt"
	"sync"
)

var errEndless = errors.New("history: the relay sends entries without end")

// readLimits say when a reader gives up on a relay (spec logs.md, "Reading").
type readLimits struct {
	entries int // that one walk passes
	bytes   int // in those entries
	held    int // records that a page or a search keeps
	repeats int // copies of entries in a row
}

// defaultLimits are all above what a log holds by default: 100,000 entries and 64 MiB. Only copies need not come near
// that, since an honest writer stores at most a window of them after a restart.
var defaultLimits = readLimits{entries: 1 << 20, bytes: 1 << 30, held: 1 << 17, repeats: 16 * windowEntries}

const maxRemembered = 1 << 14 // entries whose copies a walk recognizes

// A walk counts the entries that a reader passes on its way to a result. It does no I/O.
type walk struct {
	limits  readLimits
	entries int
	bytes   int
	repeats int      // in a row
	seen    *seenIDs // nil until there is one
}

// count counts an entry of a size, and fails if that is too much.
func (w *walk) count(size int) error {
	w.entries++
	w.bytes += size
	if w.entries > w.limits.entries || w.bytes > w.limits.bytes {
		return fmt.Errorf("%w: gave up after %d entries with %d bytes", errEndless, w.entries, w.bytes)
	}
	return nil
}

// pass is count for an opened entry, which may also be one copy too many.
func (w *walk) pass(r *record) error {
	if r.isValid() {
		if w.seen == nil {
			w.seen = new(seenIDs)
		}
		if w.seen.isCopy(r) {
			w.repeats++
		} else {
			w.repeats = 0
		}
	}
	if w.repeats > w.limits.repeats {
		return fmt.Errorf("%w: the last %d were copies of others", errEndless, w.repeats)
	}
	return w.count(r.size)
}

// checkHeld fails if a reader keeps too many records.
func (w *walk) checkHeld(n int) error {
	if n > w.limits.held {
		return fmt.Errorf("%w: over %d were deleted, empty, invalid or copies", errEndless, w.limits.held)
	}
	return nil
}

// next returns the walk for the page that follows. A relay could otherwise fill each page with the same entries.
func (w *walk) next() walk {
	return walk{limits: w.limits, repeats: w.repeats, seen: w.seen}
}

// seenIDs holds the seqs at which entries were first seen. Pages share it, so it is safe for concurrent use.
type seenIDs struct {
	mu   sync.Mutex
	seqs map[entryID]uint64
}

// isCopy reports whether an entry has been seen at another place in the log.
func (s *seenIDs) isCopy(r *record) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	seq, isKnown := s.seqs[r.id]
	if isKnown {
		return seq != r.anchor.Seq
	}
	if s.seqs == nil || len(s.seqs) == maxRemembered {
		s.seqs = make(map[entryID]uint64)
	}
	s.seqs[r.id] = r.anchor.Seq
	return false
}
