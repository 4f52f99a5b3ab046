package postgres

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/sotto-relay/sotto/inbox"
)

// adminPage is how many rows the methods for operators read or delete at once.
const adminPage = 2000

// Recipients lists all recipients, in order of their addresses. Nodes may be running meanwhile.
func (db *DB) Recipients(ctx context.Context) ([]inbox.Recipient, error) {
	scan := func(row pgx.CollectableRow) (r inbox.Recipient, err error) {
		var key, header []byte
		if err := row.Scan(&key, &r.Messages, &r.Bytes, &header); err != nil {
			return r, err
		}
		oldest, err := parseEntry(key, 0, header)
		if err != nil {
			return r, err
		}
		r.Address, r.Oldest = oldest.To, oldest.Stored
		return r, nil
	}
	var all []inbox.Recipient
	for s, after := db.session(), []byte{}; ; after = addressKey(all[len(all)-1].Address) {
		list, err := collect(ctx, s, &db.scans, scan, db.adapt(`
			SELECT key, messages, bytes, header
			FROM (SELECT key, messages, bytes, inboxes.first_seq FROM inboxes) b,
				LATERAL (SELECT header FROM entries WHERE inbox = key AND seq >= first_seq ORDER BY seq LIMIT 1) oldest
			WHERE key > $1 ORDER BY key LIMIT $2`), after, adminPage)
		if err != nil {
			return nil, err
		}
		if all = append(all, list...); len(list) < adminPage {
			break
		}
	}
	slices.SortFunc(all, func(a, b inbox.Recipient) int { return a.Address.Compare(b.Address) }) // the keys of long names are in no order
	return all, nil
}

// Recipients implements [inbox.Inspector].
func (st store) Recipients(ctx context.Context) ([]inbox.Recipient, error) {
	return st.db.Recipients(ctx)
}

// Messages implements [inbox.Inspector].
func (st store) Messages(ctx context.Context, to inbox.Address) ([]inbox.Message, error) {
	return st.db.Messages(ctx, to)
}

// Addressees implements [inbox.Lister].
func (st store) Addressees(ctx context.Context) ([]inbox.Address, error) {
	all, err := st.db.Recipients(ctx)
	return column(all, func(r inbox.Recipient) inbox.Address { return r.Address }), err
}

// Messages lists a recipient's messages, oldest first, including expired ones that have not been purged.
func (db *DB) Messages(ctx context.Context, to inbox.Address) ([]inbox.Message, error) {
	key := addressKey(to)
	scan := func(row pgx.CollectableRow) (inbox.Message, error) {
		var seq int64
		var size int
		var header []byte
		if err := row.Scan(&seq, &size, &header); err != nil {
			return inbox.Message{}, err
		}
		e, err := parseEntry(key, seq, header)
		if err != nil {
			return inbox.Message{}, err
		}
		return inbox.Message{Seq: e.Seq, From: e.From, Bytes: size, Stored: e.Stored, Expires: e.Expires}, nil
	}
	return collect(ctx, db.session(), &db.scans, scan, `SELECT seq, size, header FROM entries WHERE inbox = $1 ORDER BY seq`, key)
}

// Remove deletes all messages of a recipient and returns how many it deleted. To delete the expired
// messages of all recipients, call Purge on [DB.Inbox].
func (db *DB) Remove(ctx context.Context, to inbox.Address) (removed int, err error) {
	list, err := db.Messages(ctx, to)
	for chunk := range slices.Chunk(list, adminPage) {
		n, err := db.Inbox().Delete(ctx, to, column(chunk, func(m inbox.Message) uint64 { return m.Seq })...)
		if removed += n; err != nil {
			return removed, err
		}
	}
	return removed, err
}
