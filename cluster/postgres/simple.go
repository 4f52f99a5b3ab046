package postgres

import (
	"bytes"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/sotto-relay/sotto/inbox"
)

// minSimpleBatch is the size from which a batch is stored faster as a whole than one by one.
const minSimpleBatch = 4

// A simpleBatch holds the puts that will be stored unless one repeats a stored entry or their inbox
// grows beyond the safe size. Most are like that, and one statement stores them all.
type simpleBatch struct {
	puts    []*put // grouped by inbox
	inboxes []inboxGrowth

	safeMessages, safeBytes int64 // an inbox up to this size meets the quotas of all puts
}

// An inboxGrowth sums up the puts of a batch for one inbox.
type inboxGrowth struct {
	key            []byte
	first, last    int32 // positions in the batch, from 1
	bytes, nextDue int64
}

// findSimple selects the groups of groupByInbox whose puts are all simple. It returns nil if it is not
// worth treating them separately.
func findSimple(now, room int64, groups [][]*put) *simpleBatch {
	batch := &simpleBatch{safeMessages: never, safeBytes: never}
	for _, puts := range groups {
		for _, p := range puts {
			room -= int64(len(p.data))
		}
		if areSimple(now, puts) {
			batch.add(puts)
		}
	}
	if len(batch.puts) < minSimpleBatch || room <= 0 {
		return nil
	}
	return batch
}

func areSimple(now int64, puts []*put) bool {
	ids := make(map[[2][16]byte]bool, len(puts))
	for _, p := range puts {
		if p.due <= now || p.hasSenderTotal() {
			return false
		}
		if p.id != nil {
			id := [2][16]byte{[16]byte(p.pair), [16]byte(p.id)}
			if ids[id] {
				return false
			}
			ids[id] = true
		}
	}
	return true
}

// add appends the puts for one inbox.
func (s *simpleBatch) add(puts []*put) {
	g := inboxGrowth{key: puts[0].inbox, first: int32(len(s.puts) + 1), last: int32(len(s.puts) + len(puts)), nextDue: never}
	for _, p := range puts {
		g.bytes, g.nextDue = g.bytes+int64(len(p.data)), min(g.nextDue, p.due)
		for _, q := range [...]*inbox.Quota{&p.absent, &p.connected} {
			s.safeMessages = min(s.safeMessages, limit(int64(q.Messages)), limit(int64(q.PerSender)))
			s.safeBytes = min(s.safeBytes, limit(q.Bytes), limit(q.SenderBytes))
		}
	}
	s.puts, s.inboxes = append(s.puts, puts...), append(s.inboxes, g)
}

// insertSimple stores all puts of an inbox, or none. An inbox without a row has no entry to repeat.
// The entries are unnested in a select list, which yields them in order and does not copy their data.
// The scalar subqueries cannot be planned as scans of a whole table, as EXISTS can.
const insertSimple = `
	WITH grown AS (
		INSERT INTO inboxes AS old
		SELECT key, last - first + 1, bytes, next_due
		FROM unnest($1::bytea[], $2::integer[], $3::integer[], $4::bigint[], $5::bigint[]) g (key, first, last, bytes, next_due)
		WHERE last - first < $6::bigint AND bytes <= $7::bigint AND (
			SELECT (
				SELECT 1 FROM unnest(($8::bytea[])[first:last], ($9::bytea[])[first:last]) p (pair, id)
				WHERE (SELECT true FROM entries WHERE pair = p.pair AND id = p.id LIMIT 1) LIMIT 1
			) FROM inboxes WHERE key = g.key
		) IS NULL
		ON CONFLICT (key) DO UPDATE
		SET messages = old.messages + excluded.messages, bytes = old.bytes + excluded.bytes, next_due = least(old.next_due, excluded.next_due)
		WHERE old.messages + excluded.messages <= $6 AND old.bytes + excluded.bytes <= $7
		RETURNING key
	), stored AS (
		INSERT INTO entries (pair, id, inbox, due, header, data, size)
		SELECT *, length(data) FROM (
			SELECT unnest($8), unnest($9), unnest($10::bytea[]) AS inbox, unnest($11::bigint[]), unnest($12::bytea[]), unnest($13::bytea[]) AS data
		) p WHERE inbox = ANY (ARRAY (TABLE grown))
		RETURNING seq
	)
	SELECT ARRAY (TABLE grown), ARRAY (TABLE stored)`

// queue adds the statement, which sets the results of the puts that it stores.
func (s *simpleBatch) queue(b *pgx.Batch, growth *int64) {
	b.Queue(insertSimple,
		column(s.inboxes, func(g inboxGrowth) []byte { return g.key }),
		column(s.inboxes, func(g inboxGrowth) int32 { return g.first }),
		column(s.inboxes, func(g inboxGrowth) int32 { return g.last }),
		column(s.inboxes, func(g inboxGrowth) int64 { return g.bytes }),
		column(s.inboxes, func(g inboxGrowth) int64 { return g.nextDue }),
		s.safeMessages, s.safeBytes,
		column(s.puts, func(p *put) []byte { return p.pair }),
		column(s.puts, func(p *put) []byte { return p.id }),
		column(s.puts, func(p *put) []byte { return p.inbox }),
		column(s.puts, func(p *put) int64 { return p.due }),
		column(s.puts, func(p *put) []byte { return p.header }),
		column(s.puts, func(p *put) []byte { return p.data }),
	).QueryRow(func(row pgx.Row) error {
		var keys [][]byte
		var seqs []int64
		if err := row.Scan(&keys, &seqs); err != nil {
			return err
		}
		slices.SortFunc(keys, bytes.Compare)
		stored := slices.DeleteFunc(slices.Clone(s.puts), func(p *put) bool {
			_, found := slices.BinarySearchFunc(keys, p.inbox, bytes.Compare)
			return !found
		})
		if len(seqs) != len(stored) {
			return fmt.Errorf("the server has stored %d entries instead of %d", len(seqs), len(stored))
		}
		for i, p := range stored {
			p.result.Seq = uint64(seqs[i])
			*growth += int64(len(p.data)) + rowOverhead
		}
		return nil
	})
}
