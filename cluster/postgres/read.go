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

// An iteration starts with a small page, because many stop early, and doubles it up to maxPageRows.
// A page also ends with the row that brings it to pageBytesPerRow times its limit of rows.
const (
	firstPageRows   = 128
	maxPageRows     = 1024
	pageBytesPerRow = 2 << 10

	maxReadBytes = 8 << 20 // for all pages of a batch
)

// A page is a queued read of one recipient's entries.
type page struct {
	inbox []byte
	from  int64 // advanced past the entries that were read
	limit int64 // of rows

	entries []*inbox.Entry
	bytes   int64
	more    bool // there may be further entries, even if the page is empty
}

// Entries implements [inbox.Store].
func (st store) Entries(ctx context.Context, to inbox.Address, from uint64) iter.Seq2[*inbox.Entry, error] {
	db := st.db
	return func(yield func(*inbox.Entry, error) bool) {
		s, key, next := db.session(), addressKey(to), int64(min(from, math.MaxInt64))
		for limit, more := int64(firstPageRows), true; more; {
			p := &page{inbox: key, from: next, limit: limit}
			if err := db.pages.do(ctx, s, p, 0); err != nil {
				yield(nil, err)
				return
			}
			for _, e := range p.entries {
				if err := db.check(ctx, s); err != nil {
					yield(nil, err)
					return
				}
				if (e.Expires.IsZero() || e.Expires.After(db.o.now())) && !yield(e, nil) {
					return
				}
			}
			if next, more = p.from, p.more; len(p.entries) > 0 {
				limit = min(2*limit, maxPageRows)
			}
		}
	}
}

// notLeased is the condition that an entry has no lease at the time $1 for the holder $2. A lease
// is void once its node has gone, and outside a cluster it binds only the DB that took it.
const notLeased = `(leased_until IS NULL OR leased_until <= $1 OR
	leased_by <> $2 AND NOT EXISTS (SELECT FROM nodes WHERE nodes.id = leased_by))`

// readPages returns the pages one after the other, since a lateral join is a nested loop; sorting
// them again would copy all data. Large values of data are stored out of line, and are fetched only
// for the rows that are returned.
const readPages = `
	SELECT i, seq, header, data FROM (
		SELECT p.i, e.*, sum(size) OVER (ROWS UNBOUNDED PRECEDING) - size AS batch_offset
		FROM unnest($3::bytea[], $4::bigint[], $5::bigint[]) WITH ORDINALITY p (inbox, first, max_rows, i),
			LATERAL (
				SELECT seq, size, header, data, sum(size) OVER (ORDER BY seq ROWS UNBOUNDED PRECEDING) - size AS page_offset
				FROM entries WHERE inbox = p.inbox AND seq >= p.first AND due > $1 AND ` + notLeased + `
				ORDER BY seq LIMIT p.max_rows
			) e
		WHERE page_offset < p.max_rows * $6
	) pages WHERE batch_offset < $7`

// runPages reads a batch of pages with one statement.
func (db *DB) runPages(s *session, pages []*page) error {
	for _, p := range pages { // the server should not read much more than it may return
		p.limit = min(p.limit, max(1, maxReadBytes/pageBytesPerRow/int64(len(pages))))
	}
	var total int64
	last := 0
	b := new(pgx.Batch)
	b.Queue(readPages, nanos(db.o.now()), db.holder(s),
		column(pages, func(p *page) []byte { return p.inbox }),
		column(pages, func(p *page) int64 { return p.from }),
		column(pages, func(p *page) int64 { return p.limit }),
		pageBytesPerRow, maxReadBytes,
	).Query(func(rows pgx.Rows) error {
		var i, seq int64
		var header pgtype.DriverBytes
		var data []byte
		_, err := pgx.ForEachRow(rows, []any{&i, &seq, &header, &data}, func() error {
			p := pages[i-1]
			if int(i-1) < last || seq < p.from {
				return errors.New("the server has returned entries out of order")
			}
			last, p.from = int(i-1), seq+1
			e, err := parseEntry(p.inbox, seq, header)
			if err != nil {
				return err
			}
			e.Data = data
			p.entries = append(p.entries, e)
			p.bytes += int64(len(data))
			total += int64(len(data))
			return nil
		})
		return err
	})
	if err := s.send(b); err != nil {
		return err
	}
	for i, p := range pages {
		p.more = int64(len(p.entries)) == p.limit || p.bytes >= p.limit*pageBytesPerRow || total >= maxReadBytes && i >= last
	}
	return nil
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

// Count implements [inbox.Store].
func (st store) Count(ctx context.Context, to inbox.Address) (int, int64, error) {
	return st.db.sums(ctx, &st.db.lookups, `
		SELECT coalesce(sum(messages - expired.count), 0)::bigint, coalesce(sum(bytes - expired.size), 0)::bigint
		FROM inboxes, LATERAL (
			SELECT count(*), coalesce(sum(size), 0) AS size FROM entries WHERE next_due <= $2 AND inbox = $1 AND due <= $2
		) expired
		WHERE key = $1`, addressKey(to), nanos(st.db.o.now()))
}

const selectTotals = `SELECT coalesce(sum(messages), 0)::bigint, coalesce(sum(bytes), 0)::bigint FROM inboxes`

// Totals implements [inbox.Store]. It reads a row for each recipient that has entries.
func (st store) Totals(ctx context.Context) (int, int64, error) {
	return st.db.sums(ctx, &st.db.scans, selectTotals)
}

// RealmTotals is like inbox.Memory.RealmTotals.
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
