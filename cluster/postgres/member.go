package postgres

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/inbox"
)

// A member implements cluster.Member. The membership ends when its session fails.
type member struct {
	db       *DB
	s        *session
	prefix   string // prefix begins the names of all channels, and is the name of the bus's channel.
	listener *listener
	sets     *sets

	workers sync.WaitGroup
	left    sync.Once
}

// channel returns the channel on which only one node listens.
func (m *member) channel(node cluster.NodeID) string { return fmt.Sprintf("%s_%d", m.prefix, node) }

// start runs the member's goroutines. Whichever returns first ends the membership.
func (m *member) start(leaseConn *pgx.Conn) {
	m.sets = newSets(m.db, m.s, m.prefix)
	dead := make(chan []cluster.NodeID, 1)
	for _, work := range []func() error{
		m.listener.run,
		func() error { return m.db.keepLease(m.s, leaseConn, dead) },
		func() error { return m.db.evictDead(m.s, dead) },
	} {
		m.workers.Go(func() { m.s.fail(work()) })
	}
}

// check ends the membership if err is not nil, and then returns the reason why it has ended.
func (m *member) check(err error) error {
	if err == nil {
		return nil
	}
	m.s.fail(err)
	return m.s.err()
}

func (m *member) ID() cluster.NodeID { return m.s.node }

func (m *member) Receive() (cluster.Event, error) { return m.listener.receive() }

func (m *member) Publish(payload []byte, writes []cluster.Write) error {
	if err := checkPayload(payload); err != nil {
		return m.check(err)
	}
	durable := slices.ContainsFunc(writes, func(w cluster.Write) bool { return !w.Lazy })
	b := new(pgx.Batch)
	if durable {
		b.Queue(`BEGIN`)
	}
	queueAsyncFence(b, m.s.node)
	if len(writes) > 0 {
		// Row locks alone would not order the writes like their events: deleting a key does not
		// wait for an insert that has yet to commit.
		queueLocks(b, []int64{m.db.lockID("publish", nil)})
		queueWrites(b, writes)
	}
	queueNotify(b, m.prefix, appendChunks(nil, m.s.node, 0, payload))
	if durable {
		// A notifying commit holds a server-wide lock, so it must not wait for the disk. A second
		// transaction does: the fence writes to the log, and its commit flushes all that precedes it.
		b.Queue(`COMMIT`)
		b.Queue(`SELECT fence($1)`, m.s.node)
	}
	return m.check(m.s.send(b))
}

func (m *member) Send(to cluster.NodeID, payload []byte) error {
	if err := checkPayload(payload); err != nil {
		return m.check(err)
	}
	b := new(pgx.Batch) // writes nothing, so it needs no fence and does not wait for the disk
	queueNotify(b, m.channel(to), appendChunks(nil, m.s.node, 0, payload))
	return m.check(m.s.send(b))
}

func (m *member) Rows(set cluster.Set) ([]cluster.Row, error) {
	rows, err := m.sets.read(set)
	return rows, m.check(err)
}

func (m *member) Update(set cluster.Set, change func([]cluster.Row, time.Time) cluster.Change) error {
	return m.check(m.sets.update(set, change))
}

func (m *member) Post(e *inbox.Entry, absent, connected inbox.Quota, done func(inbox.Result, []cluster.Row)) {
	m.db.post(m.s, e, absent, connected, done)
}

func (m *member) Leave() {
	m.left.Do(func() {
		m.s.fail(errors.New("the node has left"))
		m.workers.Wait()
		s, err := m.db.newSession(0)
		if err != nil {
			return
		}
		defer s.close(inbox.ErrClosed)
		ctx, cancel := context.WithTimeout(context.Background(), m.db.o.Lease)
		defer cancel()
		if conn, err := s.connect(ctx); err == nil {
			_ = m.db.remove(ctx, conn, m.s.node) // otherwise another node or the next Join does it
			_ = conn.Close(ctx)
		}
	})
}

func checkPayload(payload []byte) error {
	if len(payload) == 0 || len(payload) > maxPayload {
		return fmt.Errorf("a payload must have between 1 byte and 64 MiB, not %d bytes", len(payload))
	}
	return nil
}

// queueAsyncFence starts a write transaction whose commit does not wait for the disk.
func queueAsyncFence(b *pgx.Batch, node cluster.NodeID) {
	b.Queue(`SELECT fence($1), set_config('synchronous_commit', 'off', true)`, node)
}

func queueNotify(b *pgx.Batch, channel string, chunks []string) {
	b.Queue(`SELECT count(pg_notify($1, chunk)) FROM unnest($2::text[]) chunk`, channel, chunks)
}
