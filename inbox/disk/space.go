package disk

import (
	"math"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/inbox"
)

const (
	measureEvery  = 100 * time.Millisecond // how long free space is cached, unless much is written
	reclaimEvery  = 10 * time.Second       // minimum pause between compactions on a full disk
	warnFullEvery = time.Minute            // minimum pause between warnings that the store is full
)

// A spaceManager decides whether the store may grow, within Options.MaxBytes, MaxMessages and Reserve,
// and reclaims the space of deleted messages (compact.go). It changes no message.
//
// Only the committer, in op.apply, may call admit, spend and diskFull. The other methods are safe for
// concurrent use.
type spaceManager struct {
	engine  *engine
	catalog *catalog
	clock   *clock
	o       *Options
	initial int64 // catalog.used at Open, which exceeds MaxBytes if that was lowered

	crowded   atomic.Bool  // the store was at least four fifths full at the last admit
	reclaimAt atomic.Int64 // the earliest time for the next reclaim

	// Owned by the committer's goroutine.
	free      uint64        // the last result of available
	spent     int64         // bytes written since then, including the log
	measureAt time.Duration // measureAt is the time at which free becomes out of date.
	overdraft int64         // see mayOverdraw
	warned    bool          // warned is set if a shortage has been logged, but not its end.
	warnAt    time.Duration // the earliest time for the next warning
}

// A growth is what a put adds to the store, less what it drops.
type growth struct {
	bytes          int64
	messages, logs int
	rotates        bool  // it drops entries of a log
	replaces       bool  // see store.PutReplacement and PutAndReplace
	overdraws      int64 // the cost of an urgent replacement, or zero
}

// maxReplacementGrowth is how much a rotation or replacement may add to a log in a full store.
const maxReplacementGrowth = 4 << 10

// limits returns the values of Options.MaxBytes and Reserve that apply to a growth.
//
// Rotations and replacements may go further, so that in a full store feeds still rotate and members can be removed.
// Feeds stop first, so they cannot block a removal. Apart from mayOverdraw, neither reaches the half of the reserve
// that the state and compactions need.
func (s *spaceManager) limits(g growth) (maxBytes, reserve int64) {
	maxBytes, reserve = s.o.MaxBytes, s.o.Reserve
	if !g.rotates && !g.replaces || g.bytes > maxReplacementGrowth {
		return maxBytes, reserve
	}
	extra, kept := max(maxBytes/128, 1<<20), reserve-reserve/4
	if g.replaces {
		extra, kept = 2*extra, kept-reserve/8
	}
	return min(max(maxBytes, s.initial), math.MaxInt64-extra) + extra, kept
}

func (s *spaceManager) maxLogs() int { return s.o.MaxMessages / 2 }

// admit reports whether the store may grow. The caller holds catalog.mu.
func (s *spaceManager) admit(g growth) bool {
	maxBytes, reserve := s.limits(g)
	records := g.messages + g.logs
	if g.bytes > 0 && s.catalog.used > maxBytes-g.bytes || records > 0 && s.catalog.records() > s.o.MaxMessages-records {
		s.warnFull("the store has reached its size or message limit; raise store-bytes or store-messages")
		return false
	}
	if g.logs > 0 && len(s.catalog.logs.byID) >= s.maxLogs() {
		s.warnFull("the store has reached its limit on the number of logs; raise store-messages")
		return false
	}
	if !s.diskFull(s.o.Reserve) {
		used, _ := s.fillWith(0, s.free)
		isCrowded := used >= 0.8 // a small message may fit where larger ones are still refused
		s.crowded.Store(isCrowded)
		if s.overdraft = 0; s.warned && !isCrowded {
			s.warned = false
			s.engine.log.Info("inbox store: no longer full, new messages are accepted", "dir", s.engine.dir)
		}
		return true
	}
	s.crowded.Store(true)
	s.warnFull("the disk is full; free some space")
	s.reclaim()
	return !s.exhausted() && (s.free >= uint64(reserve) || reserve < s.o.Reserve && g.overdraws > 0 && s.mayOverdraw(g.overdraws))
}

// mayOverdraw admits urgent replacements, up to a sixteenth of the reserve in all, even when another program has taken
// their part of it. That usually works on a disk without any free space, because Pebble allocates its log in advance.
func (s *spaceManager) mayOverdraw(bytes int64) bool {
	if s.overdraft+bytes > s.o.Reserve/16 {
		return false
	}
	s.overdraft += bytes
	return true
}

// spend counts a new entry, which is written twice: to the log and to a table.
func (s *spaceManager) spend(cost int64) { s.spent += 2 * cost }

// full implements DB.Full.
func (s *spaceManager) full() bool {
	s.catalog.mu.Lock()
	n, used := s.catalog.records(), s.catalog.used
	s.catalog.mu.Unlock()
	return s.exhausted() || n >= s.o.MaxMessages || used > s.o.MaxBytes-entryOverhead || s.available() < uint64(s.o.Reserve)
}

// fill implements store.Fill.
func (s *spaceManager) fill(size int) (used, added float64) {
	if !s.crowded.Load() || s.engine.enter() != nil {
		return 0, 0
	}
	defer s.engine.leave(new(error))
	free := s.available()
	s.catalog.mu.Lock()
	defer s.catalog.mu.Unlock()
	return s.fillWith(size, free)
}

// fillWith is fill for a given amount of free space. The caller holds catalog.mu.
func (s *spaceManager) fillWith(size int, free uint64) (used, added float64) {
	n := s.catalog.records()
	stored, messages := float64(s.catalog.used), float64(s.o.MaxMessages)
	bytes := s.capacityWith(free)
	return max(stored/bytes, float64(n)/messages), max(float64(size+entryOverhead)/bytes, 1/messages)
}

// capacity returns how many bytes the store can hold.
func (s *spaceManager) capacity() int64 {
	if s.engine.enter() != nil {
		return s.o.MaxBytes
	}
	defer s.engine.leave(new(error))
	free := s.available()
	s.catalog.mu.Lock()
	defer s.catalog.mu.Unlock()
	return int64(min(s.capacityWith(free), 1<<62))
}

// capacityWith is capacity for a given amount of free space. The caller holds catalog.mu.
func (s *spaceManager) capacityWith(free uint64) float64 {
	return max(1, min(float64(s.o.MaxBytes), float64(s.catalog.used)+float64(free)-float64(s.o.Reserve)))
}

// warnFull logs why messages are refused, at most once a minute. The caller holds catalog.mu.
func (s *spaceManager) warnFull(why string) {
	if now := s.clock.now(); now >= s.warnAt {
		s.warnAt, s.warned = now+warnFullEvery, true
		n, size := s.catalog.index.Sum()
		s.engine.log.Warn("inbox store: full, new messages are refused", "dir", s.engine.dir, "why", why,
			"messages", n+s.catalog.logs.messages, "bytes", size+s.catalog.logs.bytes)
	}
}

// exhausted reports whether the disk is so full that Pebble cannot write.
func (s *spaceManager) exhausted() bool { return s.engine.stalled() || s.engine.fs.waits() }

// diskFull reports whether less than reserve is free. It returns false if the file system cannot tell.
func (s *spaceManager) diskFull(reserve int64) bool {
	if s.exhausted() {
		return true
	}
	spare := int64(min(s.free, math.MaxInt64)) - s.o.Reserve
	if now := s.clock.now(); now >= s.measureAt || s.spent > spare/2 {
		s.measureAt, s.spent = now+measureEvery, 0
		s.free = s.available()
	}
	return s.free < uint64(reserve)
}

// available returns the free space on the disk, less what Pebble needs to merge its newest tables with
// the others. Without that space Pebble would retry for ever, and the growing number of tables would
// finally block all writes, even deletions.
func (s *spaceManager) available() uint64 {
	u, err := s.o.FS.GetDiskUsage(s.engine.dir)
	if err != nil {
		return math.MaxUint64
	}
	if u.AvailBytes < uint64(s.o.Reserve/2) {
		return u.AvailBytes // too little for any caller, and Metrics blocks while the manifest waits for room
	}
	newest := uint64(s.engine.pebble.Metrics().Levels[0].TablesSize)
	return u.AvailBytes - min(u.AvailBytes, newest)
}

// reclaim starts a compaction, because Pebble's own come too late for a full disk. It does nothing while
// a write waits for space, which would block the compaction too. Compacting a large store takes minutes,
// so it runs at most half of the time.
func (s *spaceManager) reclaim() {
	e, began := s.engine, s.clock.now()
	if s.exhausted() || s.catalog.freed.Load() == 0 || int64(began) < s.reclaimAt.Load() {
		return
	}
	if u, err := s.o.FS.GetDiskUsage(e.dir); err == nil && u.AvailBytes < uint64(s.o.Reserve/32) {
		return // it could write no table, and would replace Pebble's log, whose allocated space mayOverdraw needs
	}
	s.reclaimAt.Store(int64(inbox.Never))
	freed := s.catalog.freed.Swap(0)
	e.background.Go(func() {
		if err := s.compact(e.ctx); err != nil {
			s.catalog.freed.Add(freed)
			if e.err() == nil {
				e.log.Warn("inbox store: cannot make room; free some disk space", "dir", e.dir, "err", line(err))
			}
		}
		ended := s.clock.now()
		s.reclaimAt.Store(int64(ended + max(reclaimEvery, ended-began)))
	})
}
