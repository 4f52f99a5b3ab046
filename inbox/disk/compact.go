package disk

import (
	"bytes"
	"context"
	"math"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/sotto-relay/sotto/internal/retry"
)

// cleanEvery is how often Compact looks for the room of what it has rewritten.
const cleanEvery = time.Millisecond

// tableSize returns the size of Pebble's tables for a given Options.Reserve.
func tableSize(reserve int64) int64 { return min(4<<20, max(64<<10, reserve/32)) }

// limitCompactions keeps compactions small enough to fit in the reserve of a full disk. By default,
// Pebble lets tables grow to 128 MB and rewrites a dozen at once.
func limitCompactions(o *pebble.Options, reserve int64) {
	table := tableSize(reserve)
	for i := range o.TargetFileSizes {
		o.TargetFileSizes[i] = table
	}
	o.LBaseMaxBytes = 16 * table
	o.L0CompactionFileThreshold = 16        // Each file has at most twice the table size, and room is left for them; see available.
	o.L0StopWritesThreshold = math.MaxInt32 // see throttle
	o.Experimental.SpanPolicyFunc = tablePerSpace
}

// tablePerSpace ends a table where its key space ends. Every flush has both entries and
// the sum; a table with both would span the keys of all future entries, and Pebble would
// rewrite their tables to merge them with it.
func tablePerSpace(first []byte) (_ pebble.SpanPolicy, end []byte, _ error) {
	if len(first) > 0 && first[0] < stateSpace { // the last one
		end = []byte{first[0] + 1}
	}
	return pebble.SpanPolicy{}, end, nil
}

const (
	maxSublevels  = 12 // maxSublevels limits the sublevels of level 0, as Pebble does by default.
	throttlePause = 10 * time.Millisecond
)

// throttle makes the committer wait while compactions are too far behind. It replaces
// Pebble's write stall, which cannot be interrupted, and never ends if a table that must
// be compacted is unreadable. In that case the store fails.
func (e *engine) throttle() {
	if !e.flushed.Swap(false) {
		return // only a flush adds to level 0, and Metrics is expensive
	}
	for e.err() == nil && e.pebble.Metrics().Levels[0].Sublevels > maxSublevels {
		if err := e.blocked.Load(); err != nil {
			e.fail(*err)
			return
		}
		time.Sleep(throttlePause)
	}
}

// Compact reclaims the space of deleted data now, instead of leaving that to background
// compactions. It rewrites one key range (a stretch) at a time, so about 100 MB of free
// space is enough for a store of any size. It also removes the former data of replaced entries.
func (db *DB) Compact(ctx context.Context) error {
	if err := db.space.compact(ctx); err != nil {
		return err
	}
	return db.scrub(ctx)
}

// stretch returns the number of bytes that compact rewrites at a time.
func (s *spaceManager) stretch() uint64 { return 8 * uint64(tableSize(s.o.Reserve)) }

// withTables moves all changes so far to tables, and calls f, which may use Pebble.
func (s *spaceManager) withTables(ctx context.Context, f func(context.Context) error) (err error) {
	if err := ctx.Err(); err != nil {
		return err
	}
	if err := s.engine.enter(); err != nil {
		return err
	}
	defer s.engine.leave(&err)
	defer s.engine.recover()
	// Close waits for this call, and after a failure Pebble may never get to it.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.engine.ctx, cancel)()
	if err := s.engine.flush(ctx); err != nil { // Without a flush, the tables would not show what was deleted.
		return err
	}
	return f(ctx)
}

// compactPrefixes leaves only the current values of the keys that begin with one of the prefixes.
func (s *spaceManager) compactPrefixes(ctx context.Context, prefixes [][]byte) error {
	return s.withTables(ctx, func(ctx context.Context) (err error) {
		for i := 0; err == nil && i < len(prefixes); i++ {
			if err = s.engine.pebble.Compact(ctx, prefixes[i], successor(prefixes[i]), false); err == nil {
				err = s.cleaned(ctx)
			}
		}
		return err
	})
}

func (s *spaceManager) compact(ctx context.Context) error {
	return s.withTables(ctx, s.compactStretches)
}

func (s *spaceManager) compactStretches(ctx context.Context) error {
	cuts, err := s.cuts()
	for i := 0; err == nil && i+1 < len(cuts); i++ {
		var some bool
		if some, err = s.anyDeleted(cuts[i], cuts[i+1]); some && err == nil {
			err = s.engine.pebble.Compact(ctx, cuts[i], before(cuts[i+1]), false)
		}
		if err == nil {
			err = s.cleaned(ctx)
		}
	}
	return err
}

// cleaned waits until little is left of the tables that were rewritten. Pebble removes
// them in its own time, and on a full disk the next stretch needs their room.
func (s *spaceManager) cleaned(ctx context.Context) error {
	for s.engine.pebble.Metrics().Table.ObsoleteSize > s.stretch() {
		if !retry.Sleep(ctx, cleanEvery) {
			return ctx.Err()
		}
	}
	return nil
}

// cuts returns where the stretches begin, and where the last one ends.
func (s *spaceManager) cuts() ([][]byte, error) {
	levels, err := s.engine.pebble.SSTables()
	if err != nil {
		return nil, err
	}
	tables := slices.Concat(levels...)
	slices.SortFunc(tables, func(a, b pebble.SSTableInfo) int {
		return bytes.Compare(a.Smallest.UserKey, b.Smallest.UserKey)
	})
	cuts, size := [][]byte{{0}}, uint64(0)
	for _, t := range tables {
		if size > 0 && size+t.Size > s.stretch() && !bytes.Equal(t.Smallest.UserKey, cuts[len(cuts)-1]) {
			cuts, size = append(cuts, t.Smallest.UserKey), 0
		}
		size += t.Size
	}
	return append(cuts, []byte{0xff}), nil
}

// anyDeleted says whether a stretch has tables that delete something.
func (s *spaceManager) anyDeleted(from, to []byte) (bool, error) {
	levels, err := s.engine.pebble.SSTables(pebble.WithKeyRangeFilter(from, to))
	return slices.ContainsFunc(slices.Concat(levels...), func(t pebble.SSTableInfo) bool {
		// Zero entries means that the statistics are not known yet.
		return t.TableStats.NumDeletions > 0 || t.TableStats.NumEntries == 0
	}), err
}

// before returns a key before k, with hardly any between them.
func before(k []byte) []byte {
	b := bytes.Clone(k)
	last := len(b) - 1
	if b[last] == 0 {
		return b[:last]
	}
	b[last]--
	return append(b, 0xff, 0xff, 0xff, 0xff)
}
