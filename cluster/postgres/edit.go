package postgres

import (
	"bytes"
	"context"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/sotto-relay/sotto/inbox"
)

// An edit is a queued change to existing entries of one recipient.
type edit struct {
	inbox []byte
	lock  int64
	seqs  []int64
	kind  editKind
	until int64 // the end of a lease, or the new expiry

	changed []uint64 // the entries that were deleted or leased
}

type editKind int

const (
	editDelete editKind = iota
	editLease
	editRelease
	editExtend
)

func (db *DB) newEdit(kind editKind, to inbox.Address, seqs []uint64) *edit {
	// Numbers beyond a bigint become negative, and so match no entry.
	return &edit{kind: kind, inbox: addressKey(to), lock: db.inboxLock(to), seqs: column(seqs, func(n uint64) int64 { return int64(n) })}
}

func (db *DB) edit(ctx context.Context, e *edit) (changed []uint64, err error) {
	if err := db.edits.do(ctx, db.session(), []*edit{e}, e.size()); err != nil {
		return nil, err
	}
	return e.changed, nil
}

func (e *edit) size() int { return len(e.seqs) * (8 + len(e.inbox)) }

// Delete implements [inbox.Store].
func (st store) Delete(ctx context.Context, to inbox.Address, seqs ...uint64) (int, error) {
	deleted, err := st.db.edit(ctx, st.db.newEdit(editDelete, to, seqs))
	return len(deleted), err
}

// Lease implements [inbox.Store].
func (st store) Lease(ctx context.Context, to inbox.Address, until time.Time, seqs ...uint64) ([]uint64, error) {
	e := st.db.newEdit(editLease, to, seqs)
	e.until = nanos(st.db.onEarlierClock(until))
	leased, err := st.db.edit(ctx, e)
	slices.Sort(leased)
	return leased, err
}

// Release implements [inbox.Store].
func (st store) Release(ctx context.Context, to inbox.Address, seqs ...uint64) error {
	_, err := st.db.edit(ctx, st.db.newEdit(editRelease, to, seqs))
	return err
}

// purgeBatch is how many entries Purge removes in one transaction.
const purgeBatch = 64

// A purgeCursor is a value of entries.due before which all entries have been purged. It keeps a search from visiting
// the deleted rows that a held snapshot preserves. It is safe for concurrent use.
type purgeCursor struct{ due atomic.Int64 }

// clockMargin is how far the cursor stays behind the clock, for commits that are under way and for nodes whose
// clocks are behind. In case that is not enough, the cursor returns to the start every hour.
const clockMargin = time.Minute

func (c *purgeCursor) get(now int64) int64 {
	if due := c.due.Load(); due <= now && due/int64(time.Hour) == (now-int64(clockMargin))/int64(time.Hour) {
		return due
	}
	return math.MinInt64
}

// Purge implements [inbox.Store]. If several nodes purge at once, one of them reports each entry.
func (st store) Purge(ctx context.Context, limit int, expired func(*inbox.Entry)) (purged int, err error) {
	db, s := st.db, st.db.session()
	if err := db.check(ctx, s); err != nil {
		return 0, err
	}
	if err := db.readClock(ctx, s); err != nil || st.DoubtsClock() {
		return 0, err
	}
	now := nanos(db.now())
	for from := db.purged.get(now); purged < limit; {
		want := min(limit-purged, purgeBatch)
		due, err := collect(ctx, s, &db.lookups, scanEntry,
			`SELECT inbox, seq, header FROM entries WHERE due BETWEEN $1 AND $2 AND due < 9223372036854775807 ORDER BY due LIMIT $3`,
			from, now, want)
		if err != nil {
			return purged, err
		}
		edits := column(due, func(e *inbox.Entry) *edit { return db.newEdit(editDelete, e.To, []uint64{e.Seq}) })
		// Each takes a lock, so leave little room for others in the batch.
		if len(edits) > 0 {
			if err := db.edits.do(ctx, s, edits, maxBatchBytes); err != nil {
				return purged, err
			}
		}
		for i, e := range due {
			if len(edits[i].changed) > 0 {
				purged++
				if expired != nil {
					expired(e)
				}
			}
		}
		if len(due) < want {
			db.purged.due.Store(now - int64(clockMargin))
			break
		}
		from = nanos(due[want-1].Expires)
	}
	return purged, nil
}

// scanEntry converts the columns inbox, seq and header.
func scanEntry(row pgx.CollectableRow) (*inbox.Entry, error) {
	var key, header []byte
	var seq int64
	if err := row.Scan(&key, &seq, &header); err != nil {
		return nil, err
	}
	return parseEntry(key, seq, header)
}

// The statements look up entries by their primary key and then change them by their location, which
// is stable under the inbox's lock. A join or "seq = ANY" could be planned as a scan of the inbox.
const (
	deleteEntries = `
		WITH gone AS (
			DELETE FROM entries WHERE ctid = ANY (ARRAY (
				SELECT e.ctid FROM unnest($1::bytea[], $2::bigint[], $3::bigint[]) k (inbox, first, last),
					LATERAL (SELECT ctid FROM entries WHERE inbox = k.inbox AND seq BETWEEN k.first AND k.last OFFSET 0) e))
			RETURNING inbox, seq, size
		)
		SELECT inbox, array_agg(seq), sum(size), shrink_inbox(inbox, count(*), sum(size)) FROM gone GROUP BY inbox`

	leaseEntries = `
		UPDATE entries SET leased_until = $5, leased_by = $2
		WHERE ctid = ANY (ARRAY (
			SELECT (SELECT ctid FROM entries WHERE inbox = $3 AND seq = k.seq AND due > $1 AND ` + notLeased + `)
			FROM unnest($4::bigint[]) k (seq)))
		RETURNING seq`

	releaseEntries = `
		UPDATE entries SET leased_until = NULL, leased_by = NULL
		WHERE ctid = ANY (ARRAY (
			SELECT (SELECT ctid FROM entries WHERE inbox = $1 AND seq = k.seq AND leased_until IS NOT NULL)
			FROM unnest($2::bigint[]) k (seq)))`
)

// runEdits commits a batch of edits in one round trip.
func (db *DB) runEdits(s *session, groups [][]*edit) error {
	edits := slices.Concat(groups...)
	b := s.newWrite()
	if s.node != 0 && !slices.ContainsFunc(edits, func(e *edit) bool { return e.kind != editLease }) {
		b = new(pgx.Batch)
		// Leases need not be durable: a crash of the database ends every membership, and the members' leases with it.
		queueAsyncFence(b, s.node)
	}
	queueLocks(b, column(edits, func(e *edit) int64 { return e.lock }))
	var deletes, extensions []*edit
	for _, e := range edits {
		switch e.kind {
		case editDelete:
			deletes = append(deletes, e)
		case editLease:
			b.Queue(leaseEntries, nanos(db.now()), db.holder(s), e.inbox, e.seqs, e.until).Query(func(rows pgx.Rows) (err error) {
				e.changed, err = pgx.AppendRows(e.changed, rows, pgx.RowTo[uint64])
				return err
			})
		case editRelease:
			b.Queue(releaseEntries, e.inbox, e.seqs)
		case editExtend:
			extensions = append(extensions, e)
		}
	}
	if len(extensions) > 0 {
		queueExtensions(b, extensions)
	}
	var freed int64
	if len(deletes) > 0 {
		queueDeletes(b, deletes, &freed)
	}
	if err := db.commit(s, b); err != nil {
		return err
	}
	db.inboxUsage.add(-freed)
	return nil
}

// queueDeletes adds one statement for all deletes. An entry is credited to the first that names it.
func queueDeletes(b *pgx.Batch, deletes []*edit, freed *int64) {
	type entryKey struct {
		inbox string
		seq   int64
	}
	var keys [][]byte
	var firsts, lasts []int64 // They bound runs of consecutive numbers. Each run takes one lookup.
	owners := make(map[entryKey]*edit)
	for _, e := range deletes {
		key := string(e.inbox)
		for _, seq := range e.seqs {
			k := entryKey{key, seq}
			if seq <= 0 || owners[k] != nil {
				continue
			}
			owners[k] = e
			if i := len(keys) - 1; i >= 0 && lasts[i] == seq-1 && bytes.Equal(keys[i], e.inbox) {
				lasts[i] = seq
			} else {
				keys, firsts, lasts = append(keys, e.inbox), append(firsts, seq), append(lasts, seq)
			}
		}
	}
	b.Queue(deleteEntries, keys, firsts, lasts).Query(func(rows pgx.Rows) error {
		var key []byte
		var gone []int64
		var size int64
		_, err := pgx.ForEachRow(rows, []any{&key, &gone, &size, nil}, func() error {
			*freed += size + int64(len(gone))*rowOverhead
			for _, seq := range gone {
				e := owners[entryKey{string(key), seq}]
				e.changed = append(e.changed, uint64(seq))
			}
			return nil
		})
		return err
	})
}
