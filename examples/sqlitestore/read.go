package sqlitestore

import (
	"context"
	"iter"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/inbox"
)

// Iterators read a page at a time, and give the connection back before they yield, because the body of the loop
// may use the store. Pages are small, since a relay often wants only the first entry.
const (
	pageRows  = 32
	pageBytes = 256 << 10
)

// isVisible is the condition that an entry is neither expired nor leased at the time ?1.
const isVisible = `expires > ?1 AND NOT EXISTS (SELECT 1 FROM leases WHERE leases.seq = entries.seq AND until > ?1)`

// The queries for readPage.
const (
	forwards  = selectEntries + `WHERE recipient = ?2 AND seq >= ?3 AND ` + isVisible + ` ORDER BY seq`
	backwards = selectEntries + `WHERE recipient = ?2 AND seq < ?3 AND ` + isVisible + ` ORDER BY seq DESC`
)

// Entries implements [inbox.Store].
func (s store) Entries(ctx context.Context, to inbox.Address, from uint64) iter.Seq2[*inbox.Entry, error] {
	return func(yield func(*inbox.Entry, error) bool) {
		for next := from; ; {
			page, more, err := s.readPage(ctx, forwards, to, next, pageRows, pageBytes)
			if err != nil {
				yield(nil, err)
				return
			}
			for _, e := range page {
				next = e.Seq + 1
				if !e.Expires.IsZero() && !e.Expires.After(time.Now()) { // the body of the loop can take long
					continue
				}
				if !yield(e, nil) {
					return
				}
			}
			if !more {
				return
			}
		}
	}
}

// PageBefore implements [inbox.BackwardReader].
func (s store) PageBefore(ctx context.Context, to inbox.Address, before uint64, limit, maxBytes int) (
	page []*inbox.Entry, more bool, err error,
) {
	page, more, err = s.readPage(ctx, backwards, to, before, limit, maxBytes)
	slices.Reverse(page)
	return page, more, err
}

// readPage returns the first entries of a query: as many as the limits allow, but at least one if there is any.
func (s store) readPage(ctx context.Context, query string, to inbox.Address, seq uint64, limit, maxBytes int) (
	page []*inbox.Entry, more bool, err error,
) {
	err = s.db.use(ctx, func(c *conn) error {
		return c.query(query, now(), encodeAddress(to), encodeSeq(seq)).eachEntry(func(e *inbox.Entry, size int) bool {
			maxBytes -= size
			if len(page) > 0 && (len(page) >= limit || maxBytes < 0) {
				more = true
				return false
			}
			page = append(page, e)
			return true
		})
	})
	if err != nil {
		return nil, false, err
	}
	return page, more, nil
}

// Count implements [inbox.Store].
func (s store) Count(ctx context.Context, to inbox.Address) (messages int, bytes int64, err error) {
	err = s.db.use(ctx, func(c *conn) error {
		return c.query(`
			SELECT inboxes.messages - expired.messages, inboxes.bytes - expired.bytes
			FROM inboxes, (
				SELECT count(*) AS messages, coalesce(sum(size), 0) AS bytes FROM entries WHERE recipient = ?1 AND expires <= ?2
			) AS expired
			WHERE recipient = ?1`, encodeAddress(to), now()).scan(&messages, &bytes)
	})
	return messages, bytes, err
}
