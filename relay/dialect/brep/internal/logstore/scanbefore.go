package logstore

import (
	"context"
	"math"
	"slices"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/wire/logs"
)

// scanBefore does the job of inbox.BackwardReader with Entries alone. Numbers can have gaps of any size, so it
// reads ranges of them backwards, each twice as wide as the one before, until the page is full.
func (s store) scanBefore(ctx context.Context, id logs.ID, before uint64, limit int) (page []*inbox.Entry, more bool, err error) {
	oldest, err := s.first(ctx, id, 0)
	if oldest == nil {
		return nil, false, err
	}
	end, err := s.clampToEnd(ctx, id, oldest.Seq, before)
	if err != nil {
		return nil, false, err
	}
	for width := uint64(limit) + 1; end > oldest.Seq && !more; width = doubled(width) {
		start := end - min(width, end-oldest.Seq)
		var earlier []*inbox.Entry
		earlier, more, err = s.lastBetween(ctx, id, start, end, limit)
		if err != nil {
			return nil, false, err
		}
		page, end = append(earlier, page...), start
		for size := sizeOf(page); exceedsPage(len(page), size, limit); {
			size -= len(page[0].Data)
			page, more = page[1:], true
		}
	}
	return slices.Clone(page), more, nil // a copy does not keep the dropped entries in memory
}

// lastBetween returns as many of the last entries from start up to end as fit into a page, and whether it has left any out.
func (s store) lastBetween(ctx context.Context, id logs.ID, start, end uint64, limit int) ([]*inbox.Entry, bool, error) {
	var page []*inbox.Entry
	size, more := 0, false
	for e, err := range s.Entries(ctx, addressOf(id), start) {
		if err != nil {
			return nil, false, err
		}
		if e.Seq >= end {
			break
		}
		page, size = append(page, e), size+len(e.Data)
		for exceedsPage(len(page), size, limit) {
			size -= len(page[0].Data)
			page[0] = nil
			page, more = page[1:], true
		}
	}
	return page, more, nil
}

// clampToEnd returns seq, or the number after the log's last entry if that is lower. known is the number of an entry.
func (s store) clampToEnd(ctx context.Context, id logs.ID, known, seq uint64) (end uint64, err error) {
	later, err := s.first(ctx, id, seq)
	if later != nil || err != nil {
		return seq, err
	}
	// The last entry is at or after known, and before end. The steps grow until one overshoots, and then bisect.
	end = seq
	for step := uint64(1); known < end && end-known > 1; step = doubled(step) {
		probe := known + min(step, (end-known)/2)
		e, err := s.first(ctx, id, probe)
		switch {
		case err != nil:
			return 0, err
		case e == nil:
			end = probe
		default:
			known = e.Seq
		}
	}
	return end, nil
}

func doubled(n uint64) uint64 { return 2 * min(n, math.MaxUint64/2) }

func exceedsPage(entries, size, limit int) bool {
	return entries > 1 && (entries > limit || size > pageBytes)
}

func sizeOf(entries []*inbox.Entry) (size int) {
	for _, e := range entries {
		size += len(e.Data)
	}
	return size
}
