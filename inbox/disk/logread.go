package disk

import (
	"bytes"
	"context"
	"errors"
	"math"
	"slices"
	"syscall"
	"time"

	"github.com/sotto-relay/sotto/inbox"
)

// logPageSize is the most entries that are read from a log at once. They hold up to 128 KiB of data.
const logPageSize = 64

// logInfo returns a snapshot of a log, which is empty if the log does not exist. The caller holds mu.
func (c *catalog) logInfo(id logID) *logInfo {
	if l := c.logs.byID[id]; l != nil {
		return new(*l)
	}
	return &logInfo{id: id}
}

// viewLog calls read with a view of a log as it is now. It is for all but the committer.
func (db *DB) viewLog(id logID, read func(*logView)) error {
	db.catalog.mu.Lock()
	l := db.catalog.logInfo(id)
	db.catalog.mu.Unlock()
	return db.view(l, read)
}

// view is viewLog for a snapshot. Entries that have been removed since may be missing.
func (db *DB) view(l *logInfo, read func(*logView)) (err error) {
	if err := db.engine.enter(); err != nil {
		return err
	}
	defer db.engine.leave(&err)
	defer db.engine.recover()
	v := &logView{logInfo: l, engine: db.engine, bad: db.engine.skipUnreadable}
	defer v.close()
	read(v)
	return v.err
}

const skippedEntries = "skipped entries of a log that cannot be read; restore a backup, or restart with --quarantine"

// skipDamage is a logView.bad that reports and skips damage.
func (e *engine) skipDamage(err error) error {
	if !isDamage(err) {
		return err
	}
	e.damage(skippedEntries, err)
	return nil
}

// skipUnreadable is like skipDamage, but also skips what the disk fails to read.
func (e *engine) skipUnreadable(err error) error {
	if !errors.Is(err, syscall.EIO) {
		return e.skipDamage(err)
	}
	e.damage(skippedEntries, err)
	return nil
}

// readLog is store.Entries for a log, up to the Seq last.
func (s store) readLog(ctx context.Context, id logID, from, last uint64, yield func(*inbox.Entry, error) bool) {
	// The newest entries may be in the index, and the migration may move them while they are read.
	moves := func() int {
		s.catalog.mu.Lock()
		defer s.catalog.mu.Unlock()
		return s.catalog.logs.moves
	}
	for again := true; again; {
		before, stopped := moves(), false
		each := func(e *inbox.Entry, err error) bool {
			if err == nil && moves() != before {
				return false
			}
			if err == nil {
				from = e.Seq + 1
			}
			stopped = !yield(s.clock.unfix(e), err) || err != nil
			return !stopped
		}
		if s.readPages(ctx, id, from, last, each) {
			s.readInbox(ctx, id.address(), from, last, each)
		}
		again = !stopped && moves() != before
	}
}

// readPages yields the visible entries that are in the format of logs, and reports whether it got to the end.
func (s store) readPages(ctx context.Context, id logID, from, last uint64, yield func(*inbox.Entry, error) bool) bool {
	// Many callers want only the first entry.
	for size := 1; ; size = logPageSize {
		page, more, err := s.page(ctx, id, from, last, size)
		for i := 0; i < len(page) && err == nil; i++ {
			var e *inbox.Entry
			if e, err = s.reveal(ctx, id, &page[i]); e != nil && !yield(e, nil) {
				return false
			}
			from = page[i].seq + 1
		}
		if err != nil {
			yield(nil, err)
			return false
		}
		if !more {
			return true
		}
	}
}

// page returns up to size entries between two numbers, and whether there may be more.
func (s store) page(ctx context.Context, id logID, from, last uint64, size int) (page []logEntry, more bool, err error) {
	if err := s.engine.check(ctx); err != nil {
		return nil, false, err
	}
	err = s.viewLog(id, func(v *logView) {
		for e := range v.entries(from) {
			if e.seq > last {
				return
			}
			e.data = bytes.Clone(e.data)
			if page = append(page, e); len(page) == size {
				more = e.seq < min(last, v.last)
				return
			}
		}
	})
	return page, more, err
}

// reveal returns an entry with its data, or nil if it is expired, leased, gone or damaged.
func (s store) reveal(ctx context.Context, id logID, e *logEntry) (*inbox.Entry, error) {
	if err := s.engine.check(ctx); err != nil {
		return nil, err
	}
	s.catalog.mu.Lock()
	visible := s.isVisible(e)
	s.catalog.mu.Unlock()
	if !visible {
		return nil, nil
	}
	return s.withData(id, e)
}

// withData returns an entry with its data, or nil if it is gone or damaged.
func (s store) withData(id logID, e *logEntry) (revealed *inbox.Entry, err error) {
	if e.kind&external == 0 {
		return e.entry(e.data), nil
	}
	err = s.viewLog(id, func(v *logView) {
		if data, ok := v.external(e); ok {
			revealed = e.entry(data)
		}
	})
	return revealed, err
}

// Newest returns the last entry of a short log, even if that has expired, or nil. A relay reads rosters with it while the
// clock is in doubt.
func (s store) Newest(ctx context.Context, log inbox.Address) (*inbox.Entry, error) {
	id, ok := logOf(log)
	if !ok {
		return nil, nil
	}
	entries, _, err := s.page(ctx, id, 0, s.committer.durable.Load(), math.MaxInt)
	if err != nil {
		return nil, err
	}
	for _, e := range slices.Backward(entries) {
		s.catalog.mu.Lock()
		isTakenBack := s.catalog.logs.leases[e.seq] == inbox.Never
		s.catalog.mu.Unlock()
		if !isTakenBack {
			newest, err := s.withData(id, &e)
			return s.clock.unfix(newest), err
		}
	}
	return nil, nil
}

// isVisible reports whether an entry is neither expired nor leased. The caller holds catalog.mu.
func (s store) isVisible(e *logEntry) bool { return s.isVisibleAt(e, s.clock.now()) }

func (s store) isVisibleAt(e *logEntry, now time.Duration) bool {
	return s.clock.expiry(e.expires.time()) > now && s.catalog.logs.leases[e.seq] <= now
}

// countLog is store.Count for a snapshot of a log.
func (s store) countLog(l *logInfo) (messages int, bytes int64, err error) {
	messages, bytes = l.messages, l.bytes
	if now := newStamp(s.clock.wall()); messages > 0 && !now.before(l.due) {
		err = s.view(l, func(v *logView) {
			v.expired(now, func(e logEntry) bool {
				messages, bytes = messages-1, bytes-int64(e.size)
				return true
			})
		})
	}
	return messages, bytes, err
}

// eachInLog calls do, with catalog.mu held, for the entries of a log that have the given numbers.
func (s store) eachInLog(to inbox.Address, seqs []uint64, do func(*logEntry)) error {
	id, ok := logOf(to)
	if !ok {
		return nil
	}
	return s.viewLog(id, func(v *logView) {
		for _, seq := range seqs {
			if e := v.get(seq); e != nil {
				s.catalog.mu.Lock()
				do(e)
				s.catalog.mu.Unlock()
			}
		}
	})
}
