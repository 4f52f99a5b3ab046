package inbox

import (
	"bytes"
	"context"
	"slices"
)

// PageBefore implements [BackwardReader].
func (m *Memory) PageBefore(ctx context.Context, to Address, before uint64, limit, maxBytes int) (page []*Entry, more bool, err error) {
	s, err := m.lock(ctx, to)
	if err != nil {
		return nil, false, err
	}
	defer s.mu.Unlock()
	b, now := s.boxes.get(to), m.now()
	if b == nil {
		return nil, false, nil
	}
	end, _ := b.search(before)
	for _, sl := range slices.Backward(b.slots[b.head:end]) {
		if sl.Record == nil || sl.Expires <= now || sl.Leased > now {
			continue
		}
		maxBytes -= sl.Size
		if more = len(page) > 0 && (len(page) >= limit || maxBytes < 0); more {
			break
		}
		page = append(page, entry(sl.Record, sl.Value.data))
	}
	slices.Reverse(page)
	return page, more, nil
}

// PutAndReplace implements [Rewriter].
func (m *Memory) PutAndReplace(ctx context.Context, e *Entry, q Quota, replacements []*Entry) Result {
	return m.put(ctx, e, q, replacements)
}

// replaceable returns the record that r replaces, or nil. dropped is in order of Seq.
func (s *shard) replaceable(to Address, r *Entry, dropped []*Record[kept]) *Record[kept] {
	rec := s.Find(to, r.Seq)
	if rec == nil || rec.ID != r.ID || rec.Value.flags != 0 || len(dropped) > 0 && rec.Seq <= dropped[len(dropped)-1].Seq {
		return nil
	}
	return rec
}

// replace puts a changed copy in the place of a record, which others may be reading without the lock.
func (s *shard) replace(old *Record[kept], r *Entry) {
	b, growth := old.box, len(r.Data)-old.Size
	rec := &Record[kept]{
		Seq: old.Seq, ID: old.ID, Size: len(r.Data), Expires: old.Expires, Leased: old.Leased, Value: old.Value,
		box: b, from: old.from, place: old.place,
	}
	rec.Value.data, rec.Value.flags = bytes.Clone(r.Data), r.Flags
	i, _ := b.search(rec.Seq)
	b.slots[i].Record = rec
	if rec.place != 0 {
		b.expiring[rec.place-1] = rec
	}
	if rec.ID != (ID{}) {
		s.ids.set(idKey{rec.from, rec.ID}, rec)
	}
	s.Totals.replace(old, rec)
	b.bytes += int64(growth)
	rec.from.bytes += int64(growth)
	s.count(b.to.Realm, 0, growth)
}
