package postgres

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/inbox"
)

// A Source is the store of a stopped relay. *disk.DB implements it.
type Source interface {
	// Export calls entry for each entry, in order within each inbox, and item for each item of the
	// State. counted tells whether the entry counts towards Quota.SenderTotal. The functions do not
	// retain their arguments. Export stops at the first error and returns it.
	Export(ctx context.Context, entry func(e *inbox.Entry, counted bool) error, item func(bucket string, it inbox.Item) error) error
}

// Import copies a store into the DB, and returns the numbers of entries and items. The DB must be
// empty, and no node may be running. The import is one transaction, so an interrupted one leaves
// nothing. Entries keep their sequence numbers, on which the readers of logs rely; one without a number
// gets the next. Quotas and MaxBytes do not apply. An item replaces an earlier one with the same key.
func (db *DB) Import(ctx context.Context, from Source) (entries, items int, err error) {
	s := db.session()
	if err := db.check(ctx, s); err != nil {
		return 0, 0, err
	}
	conn, err := s.connect(ctx)
	if err != nil {
		return 0, 0, fmt.Errorf("postgres: %w", err)
	}
	defer func() { _ = conn.Close(ctx) }() // Closing rolls back an open transaction.
	if err := db.awaitStandby(ctx, conn); err != nil {
		return 0, 0, fmt.Errorf("postgres: %w", err)
	}
	im := &importer{ctx: ctx, conn: conn}
	if err := im.run(from); err != nil {
		return 0, 0, fmt.Errorf("postgres: cannot import into schema %q: %w", db.o.Schema, err)
	}
	_ = db.recount(ctx, conn) // otherwise the monitor does it
	return im.entries, im.items, nil
}

// An importer buffers what a Source exports, and writes it in batches.
type importer struct {
	ctx  context.Context
	conn *pgx.Conn

	rows     [][]any
	writes   []cluster.Write
	buffered int // bytes

	entries, items int
	lastSeq        int64 // the greatest so far
}

func (im *importer) run(from Source) error {
	// The lock also keeps nodes from joining.
	if _, err := im.conn.Exec(im.ctx, `BEGIN; LOCK nodes, inboxes, entries, state IN EXCLUSIVE MODE`); err != nil {
		return err
	}
	var hasNodes, hasData bool
	err := im.conn.QueryRow(im.ctx, `SELECT EXISTS (SELECT FROM nodes), EXISTS (SELECT FROM entries) OR EXISTS (SELECT FROM state)`).
		Scan(&hasNodes, &hasData)
	switch {
	case err != nil:
		return err
	case hasData:
		return errors.New("it is not empty; choose a new schema")
	case hasNodes:
		return errors.New("it has nodes; import before the first one starts, or choose a new schema")
	}
	if err := from.Export(im.ctx, im.addEntry, im.addItem); err != nil {
		return err
	}
	if err := im.flush(); err != nil {
		return err
	}
	_, err = im.conn.Exec(im.ctx, `
		SET LOCAL enable_seqscan = on;
		INSERT INTO inboxes SELECT inbox, count(*), sum(size), min(due) FROM entries GROUP BY inbox`)
	if err == nil {
		_, err = im.conn.Exec(im.ctx, `
			SELECT setval(s, greatest(nextval(s), $1)) FROM pg_get_serial_sequence('entries', 'seq') s`, im.lastSeq)
		if e, ok := errors.AsType[*pgconn.PgError](err); ok && e.Code == codeInsufficientPrivilege {
			return fmt.Errorf("%s; import as the owner of the schema, or grant UPDATE on that sequence", e.Message)
		}
	}
	if err == nil {
		// On its own, or the server would commit although the client has gone during the INSERT.
		_, err = im.conn.Exec(im.ctx, `COMMIT`)
	}
	return err
}

var importColumns = []string{"seq", "due", "size", "inbox", "pair", "id", "counted_for", "header", "data"}

func (im *importer) addEntry(e *inbox.Entry, counted bool) error {
	r := newEntryRow(e)
	if !counted {
		r.sender = nil
	}
	if e.Seq > math.MaxInt64/2 {
		return fmt.Errorf("the sequence number %d is too large", e.Seq)
	}
	seq := cmp.Or(int64(e.Seq), im.lastSeq+1)
	im.lastSeq = max(im.lastSeq, seq)
	im.rows = append(im.rows, []any{seq, r.due, len(r.data), r.inbox, r.pair, r.id, r.sender, r.header, bytes.Clone(r.data)})
	im.entries++
	return im.added(len(r.header) + len(r.data))
}

func (im *importer) addItem(bucket string, it inbox.Item) error {
	im.writes = append(im.writes, cluster.Write{Bucket: bucket, Key: it.Key, Value: append([]byte{}, it.Value...)})
	im.items++
	return im.added(len(it.Key) + len(it.Value))
}

func (im *importer) added(size int) error {
	if im.buffered += size + rowOverhead; im.buffered < maxBatchBytes {
		return nil
	}
	return im.flush()
}

func (im *importer) flush() error {
	if _, err := im.conn.CopyFrom(im.ctx, pgx.Identifier{"entries"}, importColumns, pgx.CopyFromRows(im.rows)); err != nil {
		return err
	}
	b := new(pgx.Batch)
	queueWrites(b, im.writes)
	im.rows, im.writes, im.buffered = nil, nil, 0
	return im.conn.SendBatch(im.ctx, b).Close()
}
