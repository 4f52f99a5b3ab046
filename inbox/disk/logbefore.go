package disk

import (
	"bytes"
	"context"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/sotto-relay/sotto/inbox"
)

// PageBefore implements [inbox.BackwardReader]. Like Entries, it returns only what is durable.
func (s store) PageBefore(ctx context.Context, to inbox.Address, before uint64, limit, maxBytes int) (page []*inbox.Entry, more bool, err error) {
	if err := s.engine.check(ctx); err != nil || before == 0 {
		return nil, false, err
	}
	last := min(before-1, s.committer.durable.Load())
	id, isLog := logOf(to)
	if !isLog || s.catalog.isUnmigrated(to) {
		return s.scanBefore(ctx, to, last, limit, maxBytes)
	}
	room, intact, now := maxBytes, true, newStamp(s.clock.wall())
	err = s.viewLog(id, func(v *logView) {
		intact = v.backwards(last, func(e logEntry) bool {
			s.catalog.mu.Lock()
			visible := s.isVisible(&e)
			s.catalog.mu.Unlock()
			if !visible {
				return e.early || now.before(e.deadline()) // otherwise all earlier ones have expired too
			}
			if more = len(page) > 0 && (len(page) >= limit || e.size > room); more {
				return false
			}
			data, ok := bytes.Clone(e.data), true
			if e.kind&external != 0 {
				data, ok = v.external(&e)
			}
			if ok {
				page, room = append(page, e.entry(data)), room-e.size
			}
			return v.err == nil
		})
	})
	switch {
	case err != nil:
		return nil, false, err
	case !intact:
		return s.scanBefore(ctx, to, last, limit, maxBytes)
	}
	slices.Reverse(page)
	return page, more, nil
}

// scanBefore is PageBefore up to the Seq last. It reads from the start, and so works for any inbox and gets past damage.
func (s store) scanBefore(ctx context.Context, to inbox.Address, last uint64, limit, room int) (page []*inbox.Entry, more bool, err error) {
	for e, err := range s.Entries(ctx, to, 0) {
		if err != nil {
			return nil, false, err
		}
		if e.Seq > last {
			break
		}
		page, room = append(page, e), room-len(e.Data)
		for len(page) > 1 && (len(page) > limit || room < 0) {
			room += len(page[0].Data)
			page[0], page, more = nil, page[1:], true
		}
	}
	return page, more, nil
}

// backwards yields the entries up to a Seq, newest first. Their data is valid only during the call of yield. It
// stops at the first that it cannot read, and then returns false.
func (v *logView) backwards(last uint64, yield func(logEntry) bool) (intact bool) {
	for _, e := range slices.Backward(v.added) {
		if e.seq <= last && !v.isRemoved(e.seq) && !yield(e) {
			return true
		}
	}
	if last = min(last, v.lastWritten()); v.messages == 0 || last < v.first {
		return true
	}
	if v.it, v.err = v.engine.pebble.NewIter(&pebble.IterOptions{LowerBound: v.id.entryKey(v.first), UpperBound: v.id.entryKey(last + 1)}); v.err != nil {
		return false
	}
	for ok := v.it.Last(); ok; ok = v.it.Prev() {
		e, err := v.current()
		if err != nil || !v.isRemoved(e.seq) && !yield(e) {
			return err == nil
		}
	}
	return v.it.Error() == nil
}
