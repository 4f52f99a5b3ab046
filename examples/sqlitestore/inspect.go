package sqlitestore

import (
	"context"
	"database/sql"
	"time"

	"github.com/sotto-relay/sotto/inbox"
)

// Addressees implements [inbox.Lister].
func (s store) Addressees(ctx context.Context) (all []inbox.Address, err error) {
	err = s.db.use(ctx, func(c *conn) error {
		return c.query(`SELECT recipient FROM inboxes`).each(func(rows *sql.Rows) (bool, error) {
			var address []byte
			err := rows.Scan(&address)
			all = append(all, decodeAddress(address))
			return true, err
		})
	})
	return all, err
}

// Recipients implements [inbox.Inspector].
func (s store) Recipients(ctx context.Context) (all []inbox.Recipient, err error) {
	const query = `
		SELECT recipient, messages, bytes, (SELECT stored FROM entries WHERE recipient = inboxes.recipient ORDER BY seq LIMIT 1)
		FROM inboxes ORDER BY recipient`
	err = s.db.use(ctx, func(c *conn) error {
		return c.query(query).each(func(rows *sql.Rows) (bool, error) {
			var r inbox.Recipient
			var address []byte
			var oldest int64
			err := rows.Scan(&address, &r.Messages, &r.Bytes, &oldest)
			r.Address, r.Oldest = decodeAddress(address), time.UnixMicro(oldest)
			all = append(all, r)
			return true, err
		})
	})
	return all, err
}

// Messages implements [inbox.Inspector].
func (s store) Messages(ctx context.Context, to inbox.Address) (all []inbox.Message, err error) {
	err = s.db.use(ctx, func(c *conn) error {
		entries := c.query(selectHeaders+`WHERE recipient = ? ORDER BY seq`, encodeAddress(to))
		return entries.eachEntry(func(e *inbox.Entry, size int) bool {
			all = append(all, inbox.Message{Seq: e.Seq, From: e.From, Bytes: size, Stored: e.Stored, Expires: e.Expires})
			return true
		})
	})
	return all, err
}
