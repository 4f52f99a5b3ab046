package postgres

import (
	"bytes"
	"context"
	"errors"
	"iter"
	"math"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/sotto-relay/sotto/inbox"
)

// An iteration starts with a small page, because many stop early, and enlarges it up to maxPageRows.
// Its pages have at most pageBytesPerRow times their limit of rows, unless they have only one entry.
const (
	firstPageRows   = 16
	secondPageRows  = 128
	maxPageRows     = 1024
	pageBytesPerRow = 2 << 10

	maxReadBytes = 8 << 20 // This limits all pages of a batch together.
)

// A page is a queued read of one recipient's entries.
type page struct {
	inbox    []byte
	from     int64 // advanced past the entries that were read
	anchored bool  // the entry with the number from is wanted without its data
	maxRows  int64
	maxBytes int64

	anchor  *inbox.Entry
	entries []*inbox.Entry
	more    bool // there may be further entries, even if the page is empty
}

// Entries implements [inbox.Store].
func (st store) Entries(ctx context.Context, to inbox.Address, from uint64) iter.Seq2[*inbox.Entry, error] {
	db := st.db
	return func(yield func(*inbox.Entry, error) bool) {
		s, key, next := db.session(), addressKey(to), int64(min(from, math.MaxInt64))
		for limit, more := int64(firstPageRows), true; more; {
			p := &page{inbox: key, from: next, maxRows: limit, maxBytes: limit * pageBytesPerRow}
			if err := db.pages.do(ctx, s, p, 0); err != nil {
				yield(nil, err)
				return
			}
			for _, e := range p.entries {
				if err := db.check(ctx, s); err != nil {
					yield(nil, err)
					return
				}
				if (e.Expires.IsZero() || e.Expires.After(db.now())) && !yield(e, nil) {
					return
				}
			}
			if next, more = p.from, p.more; len(p.entries) > 0 {
				limit = min(max(2*limit, secondPageRows), maxPageRows)
			}
		}
	}
}

// Page returns the entry with the number after, without its Data, or nil if there is none. It also returns the
// entries that follow, as of the same moment: at least one if there are any, and otherwise at most maxBytes of
// Data. more reports that there may be further ones. Unlike Entries, it fetches nothing in advance.
func (st store) Page(ctx context.Context, to inbox.Address, after uint64, maxBytes int) (anchor *inbox.Entry, entries []*inbox.Entry, more bool, err error) {
	for s := st.db.session(); ; { // a batch may end before it has reached this page
		p := &page{inbox: addressKey(to), from: int64(min(after, math.MaxInt64)), anchored: true, maxRows: maxPageRows, maxBytes: int64(maxBytes)}
		if err := st.db.pages.do(ctx, s, p, 0); err != nil {
			return nil, nil, false, err
		}
		if len(p.entries) > 0 || !p.more {
			return p.anchor, p.entries, p.more, nil
		}
	}
}

// notLeased is the condition that an entry has no lease at the time $1 for the holder $2. A lease
// is void once its node has gone, and outside a cluster it binds only the DB that took it.
const notLeased = `(leased_until IS NULL OR leased_until <= $1 OR
	leased_by <> $2 AND NOT EXISTS (SELECT FROM nodes WHERE nodes.id = leased_by))`

// inboxRow selects the row of the inbox p.inbox, in the way that functions.sql explains. It needs DB.adapt.
const inboxRow = `
	SELECT messages, bytes, next_due, inboxes.first_seq FROM inboxes WHERE key BETWEEN p.inbox AND p.inbox ORDER BY key DESC LIMIT 1`

// readPages returns the pages one after the other, since a lateral join is a nested loop; sorting
// them again would copy all data. The inbox's average size tells how many rows fill a page. Those
// that do not fit into the page or the batch have no header. Large values of data are stored out of
// line, and are fetched only if they are returned.
const readPages = `
	SELECT i, seq, CASE WHEN fits THEN header END, CASE WHEN fits AND wanted THEN data END, max_rows FROM (
		SELECT *, in_page AND sum(size * in_page::integer) OVER (ROWS UNBOUNDED PRECEDING) - size < $8 AS fits FROM (
			SELECT p.i, n.max_rows, e.*, page_end <= p.max_bytes OR page_end = size AS in_page
			FROM unnest($3::bytea[], $4::bigint[], $5::boolean[], $6::bigint[], $7::bigint[])
					WITH ORDINALITY p (inbox, first, anchored, row_limit, max_bytes, i),
				LATERAL (` + inboxRow + `) b,
				LATERAL (SELECT least(p.row_limit, p.max_bytes * b.messages / (b.bytes + 1) + 3) AS max_rows) n,
				LATERAL (
					SELECT *, sum(size) OVER (ROWS UNBOUNDED PRECEDING) AS page_end FROM (
						SELECT seq, header, data, wanted, size * wanted::integer AS size
						FROM entries, LATERAL (SELECT seq > p.first OR NOT p.anchored AS wanted) w
						WHERE inbox = p.inbox AND seq >= greatest(p.first, b.first_seq) AND due > $1 AND ` + notLeased + `
						ORDER BY seq LIMIT n.max_rows
					) candidates
				) e
		) pages
	) batch`

// runPages reads a batch of pages with one statement.
func (db *DB) runPages(s *session, pages []*page) error {
	for _, p := range pages { // the server should not read much more than it may return
		p.maxRows = min(p.maxRows, max(2, maxReadBytes/pageBytesPerRow/int64(len(pages))))
	}
	b := new(pgx.Batch)
	b.Queue(db.adapt(readPages), nanos(db.now()), db.holder(s),
		column(pages, func(p *page) []byte { return p.inbox }),
		column(pages, func(p *page) int64 { return p.from }),
		column(pages, func(p *page) bool { return p.anchored }),
		column(pages, func(p *page) int64 { return p.maxRows }),
		column(pages, func(p *page) int64 { return p.maxBytes }),
		maxReadBytes,
	).Query(func(rows pgx.Rows) error {
		var i, seq, maxRows, current, n int64
		var header pgtype.DriverBytes
		var data []byte
		_, err := pgx.ForEachRow(rows, []any{&i, &seq, &header, &data, &maxRows}, func() error {
			p := pages[i-1]
			if i < current || seq < p.from {
				return errors.New("the server has returned entries out of order")
			} else if i > current {
				current, n = i, 0
			}
			if n++; p.more || header == nil {
				p.more = true
				return nil
			}
			e, err := parseEntry(p.inbox, seq, header)
			if err != nil {
				return err
			}
			if e.Data = data; data == nil {
				p.anchor = e
			} else {
				p.entries = append(p.entries, e)
			}
			p.from, p.more = seq+1, n == maxRows
			return nil
		})
		return err
	})
	return s.send(b)
}

// A query adds statements that only read to a batch.
type query func(*pgx.Batch)

func runQueries(s *session, queries []query) error {
	b := new(pgx.Batch)
	for _, q := range queries {
		q(b)
	}
	return s.send(b)
}

// countEntries subtracts the entries that have expired but were not purged yet. It looks for those of a long
// inbox among the expired entries of all inboxes, which are fewer.
const countEntries = `
	SELECT coalesce(sum(messages - expired.count), 0)::bigint, coalesce(sum(bytes - expired.size), 0)::bigint
	FROM (SELECT $1::bytea AS inbox) p, LATERAL (` + inboxRow + `) b, LATERAL (
		SELECT count(*), coalesce(sum(size), 0) AS size FROM (
			SELECT size FROM entries WHERE messages <= 1000 AND next_due <= $2 AND inbox = $1 AND seq >= first_seq AND due <= $2
			UNION ALL
			SELECT size FROM (
				SELECT size, inbox FROM entries
				WHERE messages > 1000 AND due BETWEEN greatest(next_due, $3) AND $2 AND due < 9223372036854775807 OFFSET 0
			) e WHERE inbox = $1
		) e
	) expired`

// Count implements [inbox.Store].
func (st store) Count(ctx context.Context, to inbox.Address) (int, int64, error) {
	db, now := st.db, nanos(st.db.now())
	return db.sums(ctx, &db.lookups, db.adapt(countEntries), addressKey(to), now, db.purged.get(now))
}

const selectTotals = `SELECT coalesce(sum(messages), 0)::bigint, coalesce(sum(bytes), 0)::bigint FROM inboxes`

// Totals implements [inbox.Store]. It reads a row for each recipient that has entries.
func (st store) Totals(ctx context.Context) (int, int64, error) {
	return st.db.sums(ctx, &st.db.scans, selectTotals)
}

// RealmTotals implements [inbox.Meter].
func (st store) RealmTotals(ctx context.Context, r inbox.Realm) (int, int64, error) {
	first := addressKey(inbox.Address{Realm: r})
	end := append([]byte{byte(r)}, bytes.Repeat([]byte{255}, maxPlainName+2)...) // longer than any key
	return st.db.sums(ctx, &st.db.scans, selectTotals+` WHERE key >= $1 AND key < $2`, first, end)
}

// sums runs a statement that returns a number of messages and their size.
func (db *DB) sums(ctx context.Context, q *queue[query], sql string, args ...any) (int, int64, error) {
	var messages int
	var bytes int64
	err := q.do(ctx, db.session(), func(b *pgx.Batch) {
		b.Queue(sql, args...).QueryRow(func(row pgx.Row) error { return row.Scan(&messages, &bytes) })
	}, 0)
	if err != nil {
		return 0, 0, err
	}
	return messages, bytes, nil
}

// collect runs a statement and converts its rows.
func collect[T any](ctx context.Context, s *session, q *queue[query], convert pgx.RowToFunc[T], sql string, args ...any) ([]T, error) {
	var list []T
	err := q.do(ctx, s, func(b *pgx.Batch) {
		b.Queue(sql, args...).Query(func(rows pgx.Rows) (err error) {
			list, err = pgx.AppendRows(list, rows, convert)
			return err
		})
	}, 0)
	if err != nil {
		return nil, err
	}
	return list, nil
}
