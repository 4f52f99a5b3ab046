package postgres

import (
	"bytes"
	"context"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/sotto-relay/sotto/cluster"
)

// sets serves a member's Rows and Update. Calls that arrive while a transaction runs share the next.
type sets struct {
	db      *DB
	s       *session
	channel string // channel is where events are published.

	reads   queue[*setCall]
	updates [2]queue[*setCall] // one batch can proceed while the other waits for a lock
}

type setCall struct {
	set    cluster.Set
	lock   int64 // Only an update has lock and change.
	change func([]cluster.Row, time.Time) cluster.Change
	rows   []cluster.Row // the result of a read
}

func newSets(db *DB, s *session, channel string) *sets {
	t := &sets{db: db, s: s, channel: channel, reads: queue[*setCall]{maxBatch: 512, run: runSetReads}}
	for i := range t.updates {
		t.updates[i] = queue[*setCall]{maxBatch: maxLockingBatch, run: t.runUpdates}
	}
	return t
}

func (t *sets) read(set cluster.Set) ([]cluster.Row, error) {
	c := &setCall{set: set}
	err := t.reads.do(context.Background(), t.s, c, 0)
	return c.rows, err
}

// update always waits for its batch, so that change cannot be called later.
func (t *sets) update(set cluster.Set, change func([]cluster.Row, time.Time) cluster.Change) error {
	c := &setCall{set: set, lock: t.db.setLock(set), change: change}
	return t.updates[uint64(c.lock)%uint64(len(t.updates))].do(context.Background(), t.s, c, 0)
}

func runSetReads(s *session, calls []*setCall) error {
	b := new(pgx.Batch)
	drafts := queueDrafts(b, calls)
	if err := s.send(b); err != nil {
		return err
	}
	for _, c := range calls {
		c.rows = drafts[c.set].snapshot()
	}
	return nil
}

// runUpdates locks and reads the sets in one round trip, and writes and commits in a second.
func (t *sets) runUpdates(s *session, calls []*setCall) error {
	read := new(pgx.Batch)
	read.Queue(`BEGIN`)
	queueAsyncFence(read, s.node)
	// The timeout frees the locks of a frozen node whose connections the others may not terminate.
	read.Queue(`SELECT pg_advisory_xact_lock_shared($1), set_config('idle_in_transaction_session_timeout', $2, true)`,
		t.db.setsLock(), milliseconds(t.db.o.Lease))
	queueLocks(read, column(calls, func(c *setCall) int64 { return c.lock }))
	drafts := queueDrafts(read, calls)
	var now time.Time
	read.Queue(`SELECT clock_timestamp()`).QueryRow(func(row pgx.Row) error { return row.Scan(&now) })

	return s.use(func(ctx context.Context, conn *pgx.Conn) error {
		if err := conn.SendBatch(ctx, read).Close(); err != nil {
			return err
		}
		var chunks []string
		for i, c := range calls {
			d := drafts[c.set]
			change := c.change(d.snapshot(), now)
			d.apply(change, s.node)
			if len(change.Event) > 0 {
				if err := checkPayload(change.Event); err != nil {
					return err
				}
				chunks = appendChunks(chunks, s.node, i, change.Event)
			}
		}
		write := new(pgx.Batch)
		for set, d := range drafts {
			d.queueChanges(write, set)
		}
		if len(chunks) > 0 {
			queueNotify(write, t.channel, chunks)
		}
		write.Queue(`COMMIT`)
		return conn.SendBatch(ctx, write).Close()
	})
}

// A draft is a set as the updates of one transaction have left it so far.
type draft struct {
	rows    []draftRow
	deleted []cluster.Row // rows of the table
}

type draftRow struct {
	cluster.Row
	appended, replaced bool
}

// queueDrafts adds a statement that reads the sets of the calls into the drafts that it returns.
func queueDrafts(b *pgx.Batch, calls []*setCall) map[cluster.Set]*draft {
	var (
		drafts = make(map[cluster.Set]*draft, len(calls))
		list   []*draft
		kinds  []int16
		names  [][]byte
	)
	for _, c := range calls {
		if drafts[c.set] == nil {
			d := new(draft)
			drafts[c.set], list = d, append(list, d)
			kinds, names = append(kinds, int16(c.set.Kind)), append(names, addressKey(c.set.Name))
		}
	}
	b.Queue(`
		SELECT s.i, r.node, r.id, r.passive, r.value
		FROM unnest($1::smallint[], $2::bytea[]) WITH ORDINALITY s(kind, name, i),
			LATERAL (SELECT * FROM set_rows WHERE kind = s.kind AND name = s.name OFFSET 0) r
		ORDER BY r.position`, kinds, names).Query(func(rows pgx.Rows) error {
		for rows.Next() {
			var i, node, id int64
			var r draftRow
			if err := rows.Scan(&i, &node, &id, &r.Passive, &r.Value); err != nil {
				return err
			}
			r.Node, r.ID = cluster.NodeID(node), uint64(id)
			list[i-1].rows = append(list[i-1].rows, r)
		}
		return rows.Err()
	})
	return drafts
}

// snapshot returns a copy of the rows for a caller.
func (d *draft) snapshot() []cluster.Row {
	rows := make([]cluster.Row, len(d.rows))
	for i, r := range d.rows {
		rows[i] = r.Row
		rows[i].Value = bytes.Clone(r.Value)
	}
	return rows
}

func (d *draft) index(r cluster.Row) int {
	return slices.IndexFunc(d.rows, func(old draftRow) bool { return old.Node == r.Node && old.ID == r.ID })
}

func (d *draft) apply(c cluster.Change, self cluster.NodeID) {
	for _, r := range c.Delete {
		if i := d.index(r); i >= 0 {
			if !d.rows[i].appended {
				d.deleted = append(d.deleted, r)
			}
			d.rows = slices.Delete(d.rows, i, i+1)
		}
	}
	for _, r := range c.Put {
		r.Value = append([]byte{}, r.Value...) // nil would be NULL
		if i := d.index(r); i >= 0 {
			d.rows[i].Row, d.rows[i].replaced = r, true
		} else if r.Node == self {
			d.rows = append(d.rows, draftRow{Row: r, appended: true})
		}
	}
}

// queueChanges adds a statement for each row that differs from the table.
func (d *draft) queueChanges(b *pgx.Batch, set cluster.Set) {
	kind, name := int16(set.Kind), addressKey(set.Name)
	for _, r := range d.deleted {
		b.Queue(`DELETE FROM set_rows WHERE kind = $1 AND name = $2 AND node = $3 AND id = $4`, kind, name, int64(r.Node), int64(r.ID))
	}
	for _, r := range d.rows {
		switch {
		case r.appended:
			b.Queue(`INSERT INTO set_rows (kind, name, node, id, passive, value, position)
				SELECT $1, $2, $3, $4, $5, $6, coalesce(max(position), 0) + 1 FROM set_rows WHERE kind = $1 AND name = $2`,
				kind, name, int64(r.Node), int64(r.ID), r.Passive, r.Value)
		case r.replaced:
			b.Queue(`UPDATE set_rows SET passive = $5, value = $6 WHERE kind = $1 AND name = $2 AND node = $3 AND id = $4`,
				kind, name, int64(r.Node), int64(r.ID), r.Passive, r.Value)
		}
	}
}
