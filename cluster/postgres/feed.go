package postgres

import (
	"context"
	"math"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/sotto-relay/sotto/inbox"
)

// readBefore returns a page, newest first. Like readPages, it estimates how many rows fill it, but generously, since
// the latest entries may be smaller than the average. Rows without a header follow if there are earlier entries.
const readBefore = `
	SELECT seq, CASE WHEN fits THEN header END, CASE WHEN fits THEN data END FROM (
		SELECT e.*, row_number() OVER w = 1 OR row_number() OVER w <= max_rows AND sum(size) OVER w <= $6::bigint AS fits
		FROM (SELECT $3::bytea AS inbox) p,
			LATERAL (` + inboxRow + `) b,
			LATERAL (SELECT least($5::bigint, $6::bigint * b.messages / (b.bytes + 1) + 64) AS max_rows) n,
			LATERAL (
				SELECT seq, header, data, size FROM entries
				WHERE inbox = p.inbox AND seq BETWEEN b.first_seq AND $4 AND due > $1 AND ` + notLeased + `
				ORDER BY seq DESC LIMIT n.max_rows + 1
			) e
		WINDOW w AS (ORDER BY seq DESC ROWS UNBOUNDED PRECEDING)
	) page ORDER BY seq DESC`

// PageBefore implements [inbox.BackwardReader]. A page may be shorter than its limits allow.
func (st store) PageBefore(ctx context.Context, to inbox.Address, before uint64, limit, maxBytes int) (page []*inbox.Entry, more bool, err error) {
	db, s, key := st.db, st.db.session(), addressKey(to)
	page, err = collect(ctx, s, &db.lookups, func(row pgx.CollectableRow) (*inbox.Entry, error) {
		var seq int64
		var header, data []byte
		if err := row.Scan(&seq, &header, &data); err != nil || header == nil {
			return nil, err
		}
		e, err := parseEntry(key, seq, header)
		if err == nil {
			e.Data = data
		}
		return e, err
	}, db.adapt(readBefore), nanos(db.now()), db.holder(s), key, int64(min(before, math.MaxInt64))-1,
		min(max(limit, 1), maxPageRows), min(max(maxBytes, 0), maxReadBytes))
	if i := slices.Index(page, nil); i >= 0 {
		page, more = page[:i], true
	}
	slices.Reverse(page)
	return page, more, err
}

// maxSmallRewrite is the size of an entry that a full store accepts if it replaces others.
const maxSmallRewrite = 4 << 10

// A rewrite is a queued call of PutAndReplace or PutReplacement.
type rewrite struct {
	put
	replacements []inbox.Entry
	needsNoRoom  bool // accepted even if the store is full
}

// PutAndReplace implements [inbox.Rewriter]. It keeps no order with puts that have not completed.
func (st store) PutAndReplace(ctx context.Context, e *inbox.Entry, q inbox.Quota, replacements []*inbox.Entry) inbox.Result {
	return st.db.rewrite(ctx, e, q, replacements, len(replacements) > 0 && len(e.Data) <= maxSmallRewrite)
}

// PutReplacement is Put for an entry of a log whose other entries the caller deletes afterwards, such as a group's roster. A
// full store accepts the entry if the log has other entries. Unlike Put, PutReplacement returns only after the commit.
func (st store) PutReplacement(ctx context.Context, e *inbox.Entry, _ bool, done func(inbox.Result)) {
	others, _, err := st.Count(ctx, e.To)
	if err != nil {
		done(inbox.Result{Err: err})
		return
	}
	done(st.db.rewrite(ctx, e, inbox.Quota{}, nil, others > 0))
}

func (db *DB) rewrite(
	ctx context.Context, e *inbox.Entry, q inbox.Quota, replacements []*inbox.Entry, needsNoRoom bool,
) inbox.Result {
	own := func(e *inbox.Entry) inbox.Entry {
		c := *e
		c.Data = append([]byte{}, e.Data...)
		return c
	}
	r := &rewrite{
		put:          put{entryRow: newEntryRow(new(own(e))), lock: db.inboxLock(e.To), absent: q, connected: q},
		replacements: column(replacements, own), needsNoRoom: needsNoRoom,
	}
	if err := db.rewrites.do(ctx, db.session(), r, len(r.header)+len(r.data)); err != nil {
		return inbox.Result{Err: err}
	}
	return r.result
}

// replaceEntries follows put_entries, and does nothing unless this transaction has stored the inbox's last entry.
// It returns the growth. The flags and the id are at the offsets 1 and 2 of a header; see appendHeader.
const replaceEntries = `
	WITH targets AS (
		SELECT e.ctid AS location, r.flags, r.data, length(r.data) - e.size AS growth
		FROM unnest($2::bigint[], $3::bytea[], $4::integer[], $5::bytea[]) r (seq, id, flags, data),
			LATERAL (SELECT ctid, size, header FROM entries WHERE inbox = $1 AND seq = r.seq OFFSET 0) e
		WHERE get_byte(e.header, 1) = 0 AND substring(e.header FROM 3 FOR 16) = r.id
			AND (SELECT xmin FROM entries WHERE inbox = $1 ORDER BY seq DESC LIMIT 1) = pg_current_xact_id()::xid
	), replaced AS (
		UPDATE entries SET (header, data, size) = (
			SELECT set_byte(entries.header, 1, t.flags), t.data, length(t.data) FROM targets t WHERE t.location = entries.ctid)
		WHERE ctid = ANY (ARRAY (SELECT location FROM targets))
	)
	UPDATE inboxes SET bytes = bytes + g.growth FROM (SELECT sum(growth) AS growth FROM targets) g
	WHERE g.growth <> 0 AND ctid = (SELECT ctid FROM inboxes WHERE key BETWEEN $1 AND $1 ORDER BY key DESC LIMIT 1)
	RETURNING g.growth`

// runRewrites commits each rewrite in a transaction of its own, and leaves errors in its result.
func (db *DB) runRewrites(s *session, rewrites []*rewrite) error {
	for _, r := range rewrites {
		puts, room := []*put{&r.put}, db.inboxUsage.room()
		if r.needsNoRoom {
			room = max(room, 1)
		}
		db.commitPuts(s, puts, func(b *pgx.Batch, growth *int64) {
			db.queuePutEntries(b, puts, false, room, growth)
			b.Queue(replaceEntries, r.inbox,
				column(r.replacements, func(e inbox.Entry) int64 { return int64(e.Seq) }),
				column(r.replacements, func(e inbox.Entry) []byte { return e.ID[:] }),
				column(r.replacements, func(e inbox.Entry) int32 { return int32(e.Flags) }),
				column(r.replacements, func(e inbox.Entry) []byte { return e.Data }),
			).Query(func(rows pgx.Rows) error {
				var n int64
				_, err := pgx.ForEachRow(rows, []any{&n}, func() error { *growth += n; return nil })
				return err
			})
		})
	}
	return nil
}
