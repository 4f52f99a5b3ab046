package sqlitestore

import (
	"context"
	"math"

	"github.com/sotto-relay/sotto/inbox"
)

// entryOverhead is about what an entry with addresses of 32 bytes takes besides its data: its row, padding and indexes.
const entryOverhead = 1536

func entryCost(size int) int64 { return int64(size) + entryOverhead }

const selectTotals = `SELECT coalesce(sum(messages), 0), coalesce(sum(bytes), 0) FROM realms `

// inboxUsage returns the sum of the costs of all entries.
func inboxUsage(c *conn) (int64, error) {
	var messages, bytes int64
	err := c.query(selectTotals).scan(&messages, &bytes)
	return bytes + messages*entryOverhead, err
}

// Totals implements [inbox.Store].
func (s store) Totals(ctx context.Context) (messages int, bytes int64, err error) {
	err = s.db.use(ctx, func(c *conn) error { return c.query(selectTotals).scan(&messages, &bytes) })
	return messages, bytes, err
}

// RealmTotals implements [inbox.Meter].
func (s store) RealmTotals(ctx context.Context, r inbox.Realm) (messages int, bytes int64, err error) {
	err = s.db.use(ctx, func(c *conn) error { return c.query(selectTotals+`WHERE realm = ?`, r).scan(&messages, &bytes) })
	return messages, bytes, err
}

// Capacity implements [inbox.Meter].
func (s store) Capacity() (messages int, bytes int64, overhead int) {
	return math.MaxInt, s.db.options.MaxBytes, entryOverhead
}

// Fill implements [inbox.Gauge].
func (s store) Fill(size int) (used, added float64) {
	limit := float64(s.db.options.MaxBytes)
	return float64(s.db.inboxBytes.Load()) / limit, float64(entryCost(size)) / limit
}
