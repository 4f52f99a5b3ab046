package logstore

import (
	"context"
	"crypto/sha256"

	"github.com/sotto-relay/sotto/internal/wire/logs"
)

// A snapshotVersion is what a tail remembers of its document's snapshot. seq and id are zero if there is none.
type snapshotVersion struct {
	seq    uint64
	id     [16]byte // see snapshotHash
	doubts uint64   // tail.snapshotDoubts before the store was read, so that an event during the load counts
}

// snapshotHash identifies a SNAPSHOT frame. The id in its header would not do, because its author could repeat that.
func snapshotHash(encoded []byte) [16]byte {
	sum := sha256.Sum256(encoded)
	return [16]byte(sum[:])
}

// snapshotChange returns the reply that tells a read in the mode logs.Watch of another snapshot, or nil.
func (r *read) snapshotChange(m *turnMemory) (*logs.Reply, error) {
	if r.mode != logs.Watch || !r.live && r.after == (logs.Anchor{}) { // its first page is the snapshot, if there is one
		return nil, nil
	}
	s, g := r.session, r.tail.group
	id, err := r.tail.snapshotID(s.conn.Context(), m)
	if err != nil || id == r.snapshot {
		return nil, err
	}
	if err := s.mayRead(g, r.tail.log); err != nil {
		return nil, err
	}
	reply := &logs.Reply{Flags: logs.SnapshotChanged, Roster: g.rosterFor(s.key), Snapshot: id}
	if reply.Roster == [16]byte{} {
		return nil, errNotMember
	}
	r.snapshot = id
	s.schedule(r) // this turn may have been meant for a page
	return reply, nil
}

// snapshotID returns the id of the current snapshot, or zero. Concurrent callers share one load.
func (t *tail) snapshotID(ctx context.Context, m *turnMemory) (id [16]byte, err error) {
	doubts := t.snapshotDoubts.Load()
	isStale := func() bool {
		v := t.snapshot.Load()
		return v == nil || v.doubts < doubts
	}
	if isStale() {
		if err := t.checking.acquire(ctx); err != nil { // so that only one caller takes memory for the load
			return id, err
		}
		defer t.checking.release()
		if isStale() {
			if err := m.beginLoad(); err != nil {
				return id, err
			}
			defer m.endLoad()
			if _, err := t.loadSnapshot(ctx, true); err != nil {
				return id, err
			}
			t.group.doubt()
		}
	}
	return t.snapshot.Load().id, nil
}

// loadSnapshot returns the stored snapshot and remembers its version, which is therefore never older than one
// that a read has sent. If onlyNewer is set, a snapshot that the tail knows is neither loaded nor returned.
func (t *tail) loadSnapshot(ctx context.Context, onlyNewer bool) (snapshot, error) {
	if err := t.group.loading.acquire(ctx); err != nil {
		return snapshot{}, err
	}
	defer t.group.loading.release()
	store, id := t.group.keeper.store, t.log.Snapshot()
	v := &snapshotVersion{doubts: t.snapshotDoubts.Load()}
	known, from := t.snapshot.Load(), uint64(0)
	if onlyNewer && known != nil && known.seq != 0 {
		from = known.seq + 1
	}
	e, err := store.latest(ctx, id, from)
	if err != nil {
		return snapshot{}, err
	}
	s := parseSnapshot(e)
	if s.Frame != nil {
		v.seq, v.id = s.Seq, snapshotHash(s.Frame)
	} else if e == nil && from != 0 {
		if n, _, err := store.Count(ctx, addressOf(id)); err != nil {
			return snapshot{}, err
		} else if n > 0 {
			v.seq, v.id = known.seq, known.id
		}
	}
	t.snapshot.Store(v)
	return s, nil
}
