package postgres

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype"

	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/inbox"
)

// A put is a queued call of Put or Post.
type put struct {
	entryRow
	lock              int64
	absent, connected inbox.Quota
	wantsRows         bool
	turn, after       *inbox.Turn
	chain             int32 // see linkChains

	result inbox.Result
	rows   []cluster.Row
}

func (p *put) isDecided() bool      { return p.result.Seq != 0 || p.result.Err != nil }
func (p *put) hasSenderTotal() bool { return p.absent.SenderTotal > 0 || p.connected.SenderTotal > 0 }

// Put implements [inbox.Store].
func (st store) Put(ctx context.Context, e *inbox.Entry, q inbox.Quota, done func(inbox.Result)) {
	if err := ctx.Err(); err != nil {
		done(inbox.Result{Err: err})
		return
	}
	own := *e
	own.Data = bytes.Clone(e.Data)
	st.db.queuePut(st.db.session(), &own, &put{absent: q, connected: q}, func(r inbox.Result, _ []cluster.Row) { done(r) })
}

// post implements [cluster.Member.Post] for the member that owns s.
func (db *DB) post(s *session, e *inbox.Entry, absent, connected inbox.Quota, done func(inbox.Result, []cluster.Row)) {
	db.queuePut(s, e, &put{absent: absent, connected: connected, wantsRows: true}, func(r inbox.Result, rows []cluster.Row) {
		if errors.Is(r.Err, inbox.ErrClosed) && !errors.Is(r.Err, cluster.ErrUnavailable) {
			r.Err = fmt.Errorf("%w: %w", cluster.ErrUnavailable, r.Err)
		}
		done(r, rows)
	})
}

func (db *DB) queuePut(s *session, e *inbox.Entry, p *put, done func(inbox.Result, []cluster.Row)) {
	p.entryRow, p.lock = newEntryRow(e), db.inboxLock(e.To)
	p.turn, p.after = e.Turn, e.After
	finish := func(err error) {
		if err != nil {
			p.result, p.rows = inbox.Result{Err: err}, nil
		}
		done(p.result, p.rows)
	}
	if err := db.puts.push(s, p, len(p.header)+len(p.data), finish); err != nil {
		finish(err)
	}
}

// runPuts commits a batch of puts, and leaves errors in their results. Each transaction has a fixed
// cost, so only a batch for many recipients is divided between two connections.
func (db *DB) runPuts(s *session, puts []*put) error {
	groups := groupByInbox(puts)
	var other sync.WaitGroup
	if n := len(groups); n > maxLockingBatch/2 {
		half := groups[n/2:]
		other.Go(func() { db.storePuts(s, half) })
		groups = groups[:n/2]
	}
	db.storePuts(s, groups)
	other.Wait()
	return nil
}

// groupByInbox sorts puts by their inboxes, and returns those of each in their original order.
func groupByInbox(puts []*put) (groups [][]*put) {
	slices.SortStableFunc(puts, func(a, b *put) int { return bytes.Compare(a.inbox, b.inbox) })
	for len(puts) > 0 {
		n := 1
		for n < len(puts) && bytes.Equal(puts[n].inbox, puts[0].inbox) {
			n++
		}
		groups, puts = append(groups, puts[:n]), puts[n:]
	}
	return groups
}

// storePuts stores a batch of puts. It usually needs one transaction, or two if only some of the puts are simple.
func (db *DB) storePuts(s *session, groups [][]*put) {
	for i, puts := range groups {
		groups[i], _ = linkChains(puts)
	}
	groups = slices.DeleteFunc(groups, func(puts []*put) bool { return len(puts) == 0 })
	if simple := findSimple(nanos(db.now()), db.inboxUsage.room(), groups); simple != nil {
		db.commitPuts(s, simple.puts, simple.queue)
		decideTurns(simple.puts)
	}
	db.storeOneByOne(s, slices.DeleteFunc(slices.Concat(groups...), (*put).isDecided))
}

// storeOneByOne decides the puts one by one, in a single transaction. If the transaction would store a put out of
// turn, it is rolled back, and each half of the puts is tried separately.
func (db *DB) storeOneByOne(s *session, puts []*put) {
	puts, linked := linkChains(puts)
	if len(puts) == 0 {
		return
	}
	db.commitPuts(s, puts, func(b *pgx.Batch, growth *int64) { db.queuePutEntries(b, puts, linked, db.inboxUsage.room(), growth) })
	if !linked || !wasOutOfTurn(puts[0].result.Err) {
		decideTurns(puts)
		return
	}
	for _, p := range puts {
		p.result = inbox.Result{}
	}
	db.storeOneByOne(s, puts[:len(puts)/2])
	db.storeOneByOne(s, puts[len(puts)/2:])
}

const putEntries = `SELECT * FROM put_entries($1, $2, $3, 0, 0, NULL, $4, $5, $6, $7, $8, $9, $10, $11, $12, $13)`

// queuePutEntries adds the statement that decides puts one by one, and sets their results. linked is the second
// result of linkChains.
func (db *DB) queuePutEntries(b *pgx.Batch, puts []*put, linked bool, room int64, growth *int64) {
	statement, arguments := putEntries, putArguments(nanos(db.now()), room, puts)
	if linked {
		statement = putEntriesInTurn
		arguments = append(arguments, column(puts, func(p *put) int32 { return p.chain }))
	}
	b.Queue(statement, arguments...).Query(func(rows pgx.Rows) (err error) {
		*growth, err = scanOutcomes(rows, puts)
		return err
	})
}

// commitPuts runs one transaction under the locks of puts. queue adds the statement that stores them.
func (db *DB) commitPuts(s *session, puts []*put, queue func(b *pgx.Batch, growth *int64)) {
	var locks []int64
	for _, p := range puts {
		locks = append(locks, p.lock)
		if p.hasSenderTotal() {
			locks = append(locks, db.lockID("sender", p.sender))
		}
	}
	b := s.newWrite()
	queueLocks(b, locks)
	var growth int64
	queue(b, &growth)
	queueSessionRows(b, puts)
	if err := db.commit(s, b); err != nil {
		for _, p := range puts {
			p.result, p.rows = inbox.Result{Err: err}, nil
		}
		return
	}
	db.inboxUsage.add(growth)
}

// putArguments returns the arguments of the SQL function put_entries.
func putArguments(now, room int64, puts []*put) []any {
	var quotas []int64
	offsets := make(map[inbox.Quota]int32)
	offset := func(q inbox.Quota) int32 {
		at, ok := offsets[q]
		if !ok {
			at = int32(len(quotas))
			offsets[q] = at
			quotas = append(quotas, limit(int64(q.Messages)), limit(q.Bytes), limit(int64(q.PerSender)),
				limit(q.SenderBytes), limit(int64(q.SenderTotal)), 0)
			if q.DropOldest {
				quotas[at+5] = 1
			}
		}
		return at
	}
	slots := make(map[[16]byte]int32, len(puts))
	slot := func(p *put) int32 {
		pair := [16]byte(p.pair)
		if slots[pair] == 0 {
			slots[pair] = int32(len(slots) + 1)
		}
		return slots[pair]
	}
	absent := column(puts, func(p *put) int32 { return offset(p.absent) })
	connected := column(puts, func(p *put) int32 { return offset(p.connected) })
	return []any{
		now, room, quotas, absent, connected, column(puts, slot),
		column(puts, func(p *put) []byte { return p.inbox }),
		column(puts, func(p *put) []byte { return p.pair }),
		column(puts, func(p *put) []byte { return p.id }),
		column(puts, func(p *put) []byte { return p.sender }),
		column(puts, func(p *put) int64 { return p.due }),
		column(puts, func(p *put) []byte { return p.header }),
		column(puts, func(p *put) []byte { return p.data }),
	}
}

// limit converts a field of a Quota, in which zero means no limit.
func limit(n int64) int64 { return cmp.Or(max(n, 0), never) }

// column returns one value for each row, as an array parameter.
func column[R, V any](rows []R, value func(R) V) []V {
	values := make([]V, len(rows))
	for i, r := range rows {
		values[i] = value(r)
	}
	return values
}

// refusals maps the outcomes of put_entries to errors.
var refusals = map[string]error{
	"too late":     inbox.ErrExpired,
	"inbox full":   inbox.ErrInboxFull,
	"sender quota": inbox.ErrSenderQuota,
	"storage full": inbox.ErrStorageFull,
}

// scanOutcomes sets the results of puts, and returns by how much the store has grown.
func scanOutcomes(rows pgx.Rows, puts []*put) (growth int64, err error) {
	var (
		i         int
		outcome   string
		seq, size pgtype.Int8
		header    []byte
	)
	_, err = pgx.ForEachRow(rows, []any{&i, &outcome, &seq, &size, &header}, func() error {
		p := puts[i-1]
		r := &p.result
		switch outcome {
		case "stored":
			r.Seq = uint64(seq.Int64)
			growth += int64(len(p.data)) + rowOverhead
		case "repeat":
			r.Seq, r.Repeat = uint64(seq.Int64), true
		case "expired", "dropped":
			e, err := parseEntry(p.inbox, seq.Int64, header)
			if err != nil {
				return err
			}
			if outcome == "expired" {
				r.Expired = append(r.Expired, e)
			} else {
				r.Dropped = append(r.Dropped, e)
			}
			growth -= size.Int64 + rowOverhead
		default:
			if r.Err = refusals[outcome]; r.Err == nil {
				return fmt.Errorf("unknown outcome %q of a put", outcome)
			}
		}
		return nil
	})
	return growth, err
}

// queueSessionRows adds a statement that reads the Sessions sets for the puts that want them.
func queueSessionRows(b *pgx.Batch, puts []*put) {
	var keys [][]byte
	var groups [][]*put // groups holds the puts for each key.
	for _, p := range puts {
		if !p.wantsRows {
			continue
		}
		p.rows = nil // an earlier transaction may have read them
		if len(keys) == 0 || !bytes.Equal(keys[len(keys)-1], p.inbox) {
			keys, groups = append(keys, p.inbox), append(groups, nil)
		}
		groups[len(groups)-1] = append(groups[len(groups)-1], p)
	}
	if len(keys) == 0 {
		return
	}
	b.Queue(`
		SELECT k.i, r.node, r.id, r.passive, r.value
		FROM unnest($1::bytea[]) WITH ORDINALITY k (name, i),
			LATERAL (SELECT * FROM set_rows WHERE kind = 0 AND name = k.name OFFSET 0) r
		ORDER BY r.position`, keys,
	).Query(func(rows pgx.Rows) error {
		var i, node, id int64
		var passive bool
		var value []byte
		_, err := pgx.ForEachRow(rows, []any{&i, &node, &id, &passive, &value}, func() error {
			for _, p := range groups[i-1] {
				p.rows = append(p.rows, cluster.Row{Node: cluster.NodeID(node), ID: uint64(id), Passive: passive, Value: bytes.Clone(value)})
			}
			return nil
		})
		return err
	})
}
