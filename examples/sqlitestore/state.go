package sqlitestore

import (
	"context"
	"database/sql"
	"iter"

	"github.com/sotto-relay/sotto/inbox"
)

// itemOverhead is about what an item takes besides its names and value, most of it for padding.
const itemOverhead = 1100

// state is the inbox.State of a DB.
type state struct{ db *DB }

// Get implements [inbox.State].
func (s state) Get(ctx context.Context, bucket, key string) (value []byte, ok bool, err error) {
	const query = `SELECT value, TRUE FROM items WHERE bucket = ? AND key = ?`
	err = s.db.use(ctx, func(c *conn) error { return c.query(query, []byte(bucket), []byte(key)).scan(&value, &ok) })
	return value, ok, err
}

// Put implements [inbox.State].
func (s state) Put(ctx context.Context, bucket, key string, value []byte) error {
	b, k, v := []byte(bucket), []byte(key), encodeBytes(value)
	cost := int64(2*(len(b)+len(k)) + len(v) + itemOverhead) // the names are also in the index
	var refusal error
	err := s.db.write(ctx, int(cost), func(c *conn) error {
		var oldCost int64
		if err := c.query(`SELECT cost FROM items WHERE bucket = ? AND key = ?`, b, k).scan(&oldCost); err != nil {
			return err
		}
		used, err := stateUsage(c)
		if err != nil {
			return err
		}
		if cost > oldCost && used+cost-oldCost > s.db.options.MaxStateBytes {
			refusal = inbox.ErrStorageFull
			return nil
		}
		_, err = c.exec(`
			INSERT INTO items (bucket, key, cost, value) VALUES (?1, ?2, ?3, ?4)
			ON CONFLICT DO UPDATE SET cost = ?3, value = ?4`, b, k, cost, v)
		return err
	})
	if err != nil {
		return err
	}
	return refusal
}

// Delete implements [inbox.State].
func (s state) Delete(ctx context.Context, bucket, key string) error {
	b, k := []byte(bucket), []byte(key)
	return s.db.write(ctx, len(b)+len(k), func(c *conn) error {
		_, err := c.exec(`DELETE FROM items WHERE bucket = ? AND key = ?`, b, k)
		return err
	})
}

// Range implements [inbox.State].
func (s state) Range(ctx context.Context, bucket, from string) iter.Seq2[inbox.Item, error] {
	return func(yield func(inbox.Item, error) bool) {
		for next := from; ; {
			page, more, err := s.readPage(ctx, bucket, next)
			if err != nil {
				yield(inbox.Item{}, err)
				return
			}
			for _, item := range page {
				if !yield(item, nil) {
					return
				}
			}
			if !more {
				return
			}
			next = page[len(page)-1].Key + "\x00" // the smallest key after it
		}
	}
}

// readPage returns the first items from a key on, and reports whether there may be more.
func (s state) readPage(ctx context.Context, bucket, from string) (page []inbox.Item, more bool, err error) {
	const query = `SELECT key, value FROM items WHERE bucket = ? AND key >= ? ORDER BY key`
	err = s.db.use(ctx, func(c *conn) error {
		bytes := 0
		return c.query(query, []byte(bucket), []byte(from)).each(func(rows *sql.Rows) (bool, error) {
			var item inbox.Item
			err := rows.Scan(&item.Key, &item.Value)
			page = append(page, item)
			bytes += len(item.Value)
			more = len(page) == pageRows || bytes >= pageBytes
			return !more, err
		})
	})
	return page, more, err
}

// Fill implements [inbox.Gauge].
func (s state) Fill(size int) (used, added float64) {
	limit := float64(s.db.options.MaxStateBytes)
	return float64(s.db.stateBytes.Load()) / limit, float64(size+itemOverhead) / limit
}

// Close implements [inbox.State].
func (s state) Close() error { return s.db.Close() }

// stateUsage returns the sum of the costs of all items.
func stateUsage(c *conn) (cost int64, err error) {
	err = c.query(`SELECT cost FROM item_total`).scan(&cost)
	return cost, err
}
