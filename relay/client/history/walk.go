package history

import (
	"errors"
	"fmt"
	"sync"
)

var errEndless = errors.New("history: the relay sends entries without end")

// readLimits say when a reader gives up on a relay (spec logs.md, "Reading").
type readLimits struct {
	entries int // entries limits the entries that one walk passes.
	bytes   int // bytes limits the total size of those entries.
	held    int // records that a page or a search keeps
	repeats int // frames in a row that the relay has sent before
}

// defaultLimits are all above what a log holds by default: 100,000 entries and 64 MiB. Only repeats need not come near
// that, since an honest relay stores a frame once. A member's copies of an entry are other frames, so they cannot stop a reader.
var defaultLimits = readLimits{entries: 1 << 20, bytes: 1 << 30, held: 1 << 17, repeats: 16 * windowEntries}

const maxRemembered = 1 << 14 // entries whose copies a walk recognizes

// A walk counts the entries that a reader passes on its way to a result. It does no I/O.
type walk struct {
	outlived bool // the latest batch had the flag logs.Outlived

	limits  readLimits
	entries int
	bytes   int
	repeats int      // repeats counts consecutive frames that the relay has sent before.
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

// A frameName tells the frames of a log apart. The author has signed both parts.
type frameName struct {
	entry entryID
	frame [16]byte
}

// seenIDs holds the seqs at which frames were first seen. Pages share it, so it is safe for concurrent use.
type seenIDs struct {
	mu   sync.Mutex
	seqs map[frameName]uint64
}

// isCopy reports whether a frame has been seen at another place in the log.
func (s *seenIDs) isCopy(r *record) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	name := frameName{r.id, r.anchor.ID}
	seq, isKnown := s.seqs[name]
	if isKnown {
		return seq != r.anchor.Seq
	}
	if s.seqs == nil || len(s.seqs) == maxRemembered {
		s.seqs = make(map[frameName]uint64)
	}
	s.seqs[name] = r.anchor.Seq
	return false
}
