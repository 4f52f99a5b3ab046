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

// replace gives a record the data and flags of r.
func (s *shard) replace(old *Record[kept], r *Entry) {
	v := old.Value
	v.data, v.flags = bytes.Clone(r.Data), r.Flags
	s.Replace(old, len(r.Data), old.Expires, v)
}
