package logstore

import (
	"context"
	"errors"
	"time"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay/internal/logspace"
)

const (
	askInterval   = time.Minute
	maxAnchorSize = 256 // an entry without items has 216 bytes
)

// A snapshot is a stored SNAPSHOT frame. The zero value stands for none.
type snapshot struct {
	logs.Entry
	anchor logs.Anchor
}

func (g *group) snapshot(ctx context.Context, id logs.ID) (snapshot, error) {
	e, err := g.latest(ctx, id.Snapshot())
	return parseSnapshot(e), err
}

// parseSnapshot returns the zero snapshot if e is nil or damaged.
func parseSnapshot(e *inbox.Entry) snapshot {
	if e == nil {
		return snapshot{}
	}
	f, _ := frame.DecodeBrep(e.Data)
	h, _, err := logs.DecodeHeader(frame.TypeSnapshot, f.Payload)
	if err != nil {
		return snapshot{} // the next one replaces it
	}
	return snapshot{logs.Entry{Seq: e.Seq, Frame: e.Data}, h.Anchor}
}

// load is store.pageAfter with snapshots. The caller holds memory of keeper.Loads. The group's next roster is at least as
// new as the page.
func (t *tail) load(ctx context.Context, after logs.Anchor, credit int) (page, error) {
	defer t.group.doubt()
	store, id, fromStart := t.group.keeper.store, t.log, after == logs.Anchor{}
	p, err := store.pageAfter(ctx, id, after, credit)
	gone := errors.Is(err, errAnchorGone)
	if id.Kind() != logs.KindDocument || !gone && (err != nil || !fromStart) {
		return p, err
	}
	if gone {
		// An import may have renumbered the stored entries. The snapshot then still covers everything before the
		// oldest stored entry.
		if p, err = store.pageAfter(ctx, id, logs.Anchor{}, credit); err != nil {
			return page{}, err
		}
		if len(p.entries) == 0 {
			p.next = after
		}
	}
	// The snapshot is read last, because entries are deleted only after it has been stored.
	switch s, err := t.loadSnapshot(ctx, false); {
	case err != nil:
		return page{}, err
	case gone && s.anchor != after:
		return page{}, errAnchorGone
	case fromStart && s.Frame != nil:
		return page{entries: []logs.Entry{s.Entry}, bytes: len(s.Frame), next: s.anchor}, nil
	}
	return p, nil
}

func (s *Session) snapshot(f *frame.Brep, encoded []byte) (*group, error) {
	h, g, err := s.admitEntry(f, len(encoded))
	if err != nil {
		return g, err
	}
	k := s.keeper
	encoded = withFlags(encoded, f.Flags&^logs.FlagCurrent)
	return g, g.change(s.conn.Context(), func(ctx context.Context) error {
		r, err := g.admit(ctx, s.key)
		if err != nil {
			return err
		}
		if r.Admins.IsReader(s.key) { // it was demoted while it waited for the lock
			return errReadOnly
		}
		if r.move != nil {
			return r.move.refusal()
		}
		anchor, err := k.store.find(ctx, h.Log, h.Anchor)
		if err != nil {
			return err
		} else if anchor == nil {
			return errAnchorGone
		}
		old, err := g.snapshot(ctx, h.Log)
		if err != nil {
			return err
		}
		if old.anchor.Seq > h.Anchor.Seq { // This can happen after a crash or an import.
			if e, err := k.store.find(ctx, h.Log, old.anchor); err != nil {
				return err
			} else if e != nil {
				return errAnchorGone
			}
		}
		frees, err := k.store.holdsBefore(ctx, h.Log, anchor.Seq, int64(len(encoded)-len(old.Frame)))
		if err == nil {
			err = s.replace(ctx, g, newEntry(h.Log.Snapshot(), s.key, encoded, anchor.Expires), len(old.Frame), exemptIf(frees))
			s.conn.Announce(addressOf(h.Log.Snapshot())) // it may have been stored in spite of an error
		}
		if err != nil {
			return err
		}
		k.Snapshots.Add(1)
		if len(encoded) < len(old.Frame) {
			_ = k.space.Release(ctx, h.Log.Snapshot())
		}
		n, err := s.trim(ctx, h.Log, anchor.Seq)
		if n > 0 { // a busy document may need the next one within a minute
			k.mu.Lock()
			defer k.mu.Unlock()
			k.asked.Remove(h.Log)
		}
		return err
	})
}

func exemptIf(exempt bool) logspace.Priority {
	if exempt {
		return logspace.Exempt
	}
	return logspace.Normal
}

// holdsBefore reports whether the entries before a seq have at least the given size.
func (s store) holdsBefore(ctx context.Context, id logs.ID, end uint64, size int64) (bool, error) {
	for e, err := range s.Entries(ctx, addressOf(id), 0) {
		if err != nil || size <= 0 || e.Seq >= end {
			return size <= 0, err
		}
		size -= int64(len(e.Data))
	}
	return size <= 0, nil
}

// isAskedForSnapshot is wantsSnapshot for a read that has caught up. Of those that are served by the tail, only the
// first that may write checks.
func (r *read) isAskedForSnapshot(m *turnMemory, cached bool) bool {
	t, conn := r.tail, r.session.conn
	if _, mayWrite := conn.Permissions(); !mayWrite || t.log.Kind() != logs.KindDocument || t.group.move() != nil {
		return false
	}
	if current := t.group.roster.Load(); current != nil && current.Admins.IsReader(r.session.key) {
		return false
	}
	return (t.unchecked.Swap(false) || !cached) && t.wantsSnapshot(conn.Context(), m)
}

// wantsSnapshot reports whether the caller must ask its reader for a snapshot.
func (t *tail) wantsSnapshot(ctx context.Context, m *turnMemory) bool {
	k, now := t.group.keeper, time.Now()
	k.mu.Lock()
	pending := k.asked.Has(t.log, now)
	k.mu.Unlock()
	if pending { // the snapshot may be arriving, so the count could include entries that are about to be deleted
		return false
	}
	n, bytes, err := k.store.Count(ctx, addressOf(t.log))
	if err != nil || n == 0 {
		return false
	}
	isDue := n >= k.Entries-k.Entries/2 || bytes >= k.Bytes-k.Bytes/2 || t.isHalfExpired(ctx, m, now)
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.asked.Has(t.log, now) || !isDue && !k.cramped.Has(t.log, now) {
		return false
	}
	k.cramped.Remove(t.log)
	k.asked.Put(t.log, isDue, now.Add(askInterval)) // anybody can get a refusal, so that earns no free anchor
	return true
}

// isHalfExpired reports whether the oldest entry has passed half of its lifetime.
func (t *tail) isHalfExpired(ctx context.Context, m *turnMemory, now time.Time) bool {
	if now.Unix() < t.youngUntil.Load() || m.beginLoad() != nil {
		return false
	}
	oldest, _ := t.group.keeper.store.first(ctx, t.log, 0)
	if oldest == nil {
		return false
	}
	half := oldest.Stored.Add(oldest.Expires.Sub(oldest.Stored) / 2)
	if now.Before(half) {
		t.youngUntil.Store(half.Unix())
		return false
	}
	return true
}

// askForRoom has a reader asked for a snapshot of a document that cannot grow.
func (k *keeper) askForRoom(id logs.ID) {
	now := time.Now()
	k.mu.Lock()
	known := k.cramped.Has(id, now)
	k.cramped.Put(id, struct{}{}, now.Add(time.Hour))
	k.mu.Unlock()
	if !known {
		k.Wake(addressOf(id))
	}
}

// isAnchor reports whether an entry may be the fresh anchor for a snapshot that was asked for. It does so
// once for each request.
func (k *keeper) isAnchor(h *logs.Header, size int) bool {
	if h.Log.Kind() != logs.KindDocument || size > maxAnchorSize {
		return false
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	now := time.Now()
	awaited, _ := k.asked.Get(h.Log, now)
	if awaited {
		k.asked.Put(h.Log, false, now.Add(askInterval))
	}
	return awaited
}
