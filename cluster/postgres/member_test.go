package postgres

import (
	"bytes"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/cluster/clustertest"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/pgtest"
)

// A node that is meant to fail has the short lease. One that must survive has a longer one, so that
// a busy machine does not end its membership.
const (
	shortLease = time.Second
	longLease  = 4 * time.Second
)

var testSet = cluster.Set{Kind: cluster.Sessions, Name: inbox.Address{Name: "alice"}}

// A testCluster is a schema on a server.
type testCluster struct {
	t      *testing.T
	server *pgtest.Server
	schema string
}

func newTestCluster(t *testing.T) *testCluster {
	t.Parallel()
	return &testCluster{t, pgtest.Shared(t), pgtest.Schema()}
}

func (c *testCluster) join() *member { return c.joinAt(c.server.URL(), longLease) }

func (c *testCluster) joinAt(url string, lease time.Duration) *member {
	c.t.Helper()
	return c.rejoin(openURL(c.t, url, Options{Schema: c.schema, Lease: lease, NodeName: "test"}))
}

func (c *testCluster) rejoin(db *DB) *member {
	c.t.Helper()
	m, err := db.Join(c.t.Context())
	require.NoError(c.t, err)
	return m.(*member)
}

func (c *testCluster) sql(format string, args ...any) string {
	c.t.Helper()
	return c.server.SQL(c.t, fmt.Sprintf("SET search_path = %s;", c.schema)+fmt.Sprintf(format, args...))
}

func (c *testCluster) connections(m *member) string {
	return c.sql(`SELECT count(*) FROM pg_stat_activity WHERE application_name = '%s'`, m.db.applicationName(m.ID()))
}

func (c *testCluster) killListener(m *member) {
	c.sql(`SELECT pg_terminate_backend(pid) FROM pg_locks
		WHERE locktype = 'advisory' AND mode = 'ExclusiveLock' AND classid::bigint << 32 | objid::bigint = %d`, m.db.nodeLock(m.ID()))
}

// begin opens a transaction outside the cluster.
func (c *testCluster) begin(statements string) pgx.Tx {
	c.t.Helper()
	conn, err := pgx.Connect(c.t.Context(), c.server.URL()+"&search_path="+c.schema)
	require.NoError(c.t, err)
	c.t.Cleanup(func() { _ = conn.Close(c.t.Context()) })
	tx, err := conn.Begin(c.t.Context())
	require.NoError(c.t, err)
	_, err = tx.Exec(c.t.Context(), statements)
	require.NoError(c.t, err)
	return tx
}

func (c *testCluster) eventually(condition func() bool) {
	c.t.Helper()
	require.Eventually(c.t, condition, 30*time.Second, 20*time.Millisecond)
}

func (c *testCluster) expect(m *member, want cluster.Event) {
	c.t.Helper()
	defer time.AfterFunc(20*time.Second, m.Leave).Stop()
	e, err := m.Receive()
	require.NoError(c.t, err)
	require.Equal(c.t, want, e)
}

func (c *testCluster) expectAlive(m *member) {
	c.t.Helper()
	require.NoError(c.t, m.Publish([]byte("alive"), nil))
	c.expect(m, cluster.Event{From: m.ID(), Payload: []byte("alive")})
}

func (c *testCluster) expectEnd(m *member, reason string) {
	c.t.Helper()
	c.eventually(func() bool { return m.s.err() != nil })
	_, err := m.Receive()
	require.ErrorIs(c.t, err, cluster.ErrUnavailable)
	require.ErrorContains(c.t, err, reason)
	require.NotContains(c.t, err.Error(), pgtest.Password)
}

// outlive waits until the lease that m has now would have expired.
func (c *testCluster) outlive(m *member) {
	c.t.Helper()
	expires := c.sql(`SELECT expires FROM nodes WHERE id = %d`, m.ID())
	c.sql(`SELECT pg_sleep_until('%s')`, expires)
}

func gone(m *member) cluster.Event { return cluster.Event{From: m.ID(), Gone: true} }

func addRow(m *member, set cluster.Set, id uint64) error {
	return m.Update(set, func([]cluster.Row, time.Time) cluster.Change {
		return cluster.Change{Put: []cluster.Row{{Node: m.ID(), ID: id}}}
	})
}

func TestClusterConformance(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	clustertest.Run(t, func(t *testing.T) clustertest.Backend {
		c := &testCluster{t, pgtest.Shared(t), pgtest.Schema()}
		return clustertest.Backend{
			Node: func() cluster.Cluster { return openDB(t, Options{Schema: c.schema, Lease: longLease}) },
			Break: func(node cluster.Cluster, id cluster.NodeID) {
				c.sql(`SELECT pg_terminate_backend(pid) FROM pg_locks
					WHERE locktype = 'advisory' AND mode = 'ExclusiveLock' AND classid::bigint << 32 | objid::bigint = %d`,
					node.(*DB).nodeLock(id))
			},
		}
	})
}

func TestKilledNodeIsEvictedBeforeItsLeaseExpires(t *testing.T) {
	testenv.Long(t)
	c := newTestCluster(t)
	a, b := c.join(), c.joinAt(c.server.URL(), time.Hour)
	require.NoError(t, addRow(b, testSet, 1))
	c.killListener(b)
	c.expectEnd(b, "listening connection")
	c.expect(a, gone(b))
	assert.Equal(t, "1|0", c.sql(`SELECT (SELECT count(*) FROM nodes), count(*) FROM set_rows`))
}

// freezeInUpdate freezes a node while it holds the lock of testSet. It returns the update's result.
func freezeInUpdate(m *member, p *faultyProxy) error {
	return m.Update(testSet, func([]cluster.Row, time.Time) cluster.Change {
		p.frozen.Store(true)
		return cluster.Change{Put: []cluster.Row{{Node: m.ID(), ID: 2}}, Event: []byte("too late")}
	})
}

func TestFrozenNodeIsEvicted(t *testing.T) {
	testenv.Long(t)
	c := newTestCluster(t)
	proxy := newFaultyProxy(t, c.server)
	a, b := c.join(), c.joinAt(proxy.url, shortLease)
	require.NoError(t, addRow(b, testSet, 1))

	// This transaction has no timeout, so only terminating it frees its locks.
	conn, err := b.s.connect(t.Context())
	require.NoError(t, err)
	_, err = conn.Exec(t.Context(), fmt.Sprintf(`BEGIN; SELECT fence(%d), pg_advisory_xact_lock(%d)`, b.ID(), b.db.lockID("publish", nil)))
	require.NoError(t, err)
	var blocked sync.WaitGroup
	for range 2 * poolSize {
		blocked.Go(func() { assert.NoError(t, a.Publish([]byte("x"), []cluster.Write{{Bucket: "b", Key: "k"}})) })
	}

	require.ErrorIs(t, freezeInUpdate(b, proxy), cluster.ErrUnavailable)
	c.expectEnd(b, "")
	require.NoError(t, addRow(a, testSet, 1))
	blocked.Wait()
	for e := (cluster.Event{}); !e.Gone; {
		e, err = a.Receive()
		require.NoError(t, err)
		require.NotEqual(t, "too late", string(e.Payload))
	}
	assert.Equal(t, fmt.Sprint(a.ID()), c.sql(`SELECT node FROM set_rows`))
	c.eventually(func() bool { return c.connections(b) == "0" })

	proxy.frozen.Store(false)
	c.expectAlive(c.rejoin(b.db))
}

func TestEvictionWithoutTheRightToTerminate(t *testing.T) {
	testenv.Long(t)
	c := newTestCluster(t)
	proxy := newFaultyProxy(t, c.server)
	b := c.joinAt(proxy.url, shortLease)
	c.sql(`CREATE ROLE %[1]s LOGIN PASSWORD '%[2]s'; GRANT USAGE ON SCHEMA %[1]s TO %[1]s;
		GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA %[1]s TO %[1]s`, c.schema, pgtest.Password)
	a := c.joinAt(strings.Replace(c.server.URL(), "//postgres:", "//"+c.schema+":", 1), longLease)

	require.ErrorIs(t, freezeInUpdate(b, proxy), cluster.ErrUnavailable)
	c.expect(a, gone(b))
	require.NoError(t, addRow(a, testSet, 1))
	assert.NotEqual(t, "0", c.connections(b))
	proxy.frozen.Store(false)
}

func TestBlockedEvictionDoesNotEndMembership(t *testing.T) {
	testenv.Long(t)
	c := newTestCluster(t)
	a, b := c.joinAt(c.server.URL(), 2*shortLease), c.join()
	tx := c.begin(fmt.Sprintf(`SELECT fence(%d)`, b.ID()))
	c.killListener(b)
	c.outlive(a)
	require.NoError(t, addRow(a, testSet, 1))
	c.expectAlive(a) // and no Gone, since b's write could still commit
	require.NoError(t, tx.Commit(t.Context()))
	c.expect(a, gone(b))
}

func TestSilentListenerEndsMembership(t *testing.T) {
	testenv.Long(t)
	c := newTestCluster(t)
	proxy := newFaultyProxy(t, c.server)
	m := c.joinAt(proxy.url, 2*shortLease)
	proxy.frozenListeners.Store(true)
	c.expectEnd(m, "the listening connection does not answer")
}

func TestNodeThatCannotRenewEndsMembership(t *testing.T) {
	testenv.Long(t)
	c := newTestCluster(t)
	m := c.joinAt(c.server.URL(), shortLease)
	tx := c.begin(`LOCK TABLE nodes`)
	require.ErrorIs(t, addRow(m, testSet, 1), cluster.ErrUnavailable)
	c.expectEnd(m, "cannot renew the lease")
	require.NoError(t, tx.Rollback(t.Context()))
}

func TestEvictedNodeCannotWrite(t *testing.T) {
	testenv.Long(t)
	c := newTestCluster(t)
	a := c.join()
	for name, write := range map[string]func(*member) error{
		"Publish": func(m *member) error { return m.Publish([]byte("x"), nil) },
		"Publish with writes": func(m *member) error {
			return m.Publish([]byte("x"), []cluster.Write{{Bucket: "b", Key: "k"}})
		},
		"Update":    func(m *member) error { return addRow(m, testSet, 1) },
		"State.Put": func(m *member) error { return m.db.State().Put(t.Context(), "b", "k", nil) },
		"Post": func(m *member) error {
			done := make(chan error, 1)
			m.Post(&inbox.Entry{}, inbox.Quota{}, inbox.Quota{}, func(r inbox.Result, _ []cluster.Row) { done <- r.Err })
			return <-done
		},
	} {
		// The node's connections stay open, and its next renewal is minutes away.
		b := c.joinAt(c.server.URL(), time.Hour)
		c.sql(`DELETE FROM nodes WHERE id = %d`, b.ID())
		require.ErrorIs(t, write(b), cluster.ErrUnavailable, name)
		c.expectEnd(b, "has been evicted")
	}
	assert.Equal(t, "0", c.sql(`SELECT (SELECT count(*) FROM state) + (SELECT count(*) FROM entries) + count(*) FROM set_rows`))
	c.expectAlive(a)
}

func TestLostCommitReplyEndsMembership(t *testing.T) {
	testenv.Long(t)
	c := newTestCluster(t)
	proxy := newFaultyProxy(t, c.server)
	a, b := c.join(), c.joinAt(proxy.url, longLease)
	proxy.loseReplyTo.Store(new("a unique value"))
	err := b.Publish([]byte("x"), []cluster.Write{{Bucket: "b", Key: "k", Value: []byte("a unique value")}})
	require.ErrorIs(t, err, cluster.ErrUnavailable)
	c.expectEnd(b, "")
	c.expect(a, cluster.Event{From: b.ID(), Payload: []byte("x")})
	c.expect(a, gone(b))
}

func TestRejoinAfterDatabaseCrash(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	// The log is written only when a commit asks for it.
	c := &testCluster{t, pgtest.New(t, &pgtest.Options{Settings: []string{"wal_writer_delay = 10s"}}), "sotto"}
	a, b := c.join(), c.join()
	require.NoError(t, addRow(b, testSet, 1))
	c.sql(`CHECKPOINT`)
	require.NoError(t, a.Publish([]byte("x"), []cluster.Write{{Bucket: "b", Key: "k", Value: []byte("durable")}}))
	c.server.Crash(t)
	c.expectEnd(a, "")
	c.expectEnd(b, "")
	_, err := a.db.Join(t.Context())
	require.ErrorIs(t, err, cluster.ErrUnavailable)
	assert.NotContains(t, err.Error(), pgtest.Password)

	c.server.Start(t)
	a = c.rejoin(a.db)
	assert.Greater(t, a.ID(), b.ID())
	c.expect(a, gone(b))
	value, _, err := a.db.State().Get(t.Context(), "b", "k")
	require.NoError(t, err)
	assert.Equal(t, "durable", string(value))
	assert.Equal(t, "1|0", c.sql(`SELECT (SELECT count(*) FROM nodes), count(*) FROM set_rows`))
}

// The flood fills the buffer and the socket, so that the listening connection could answer nothing.
func TestFloodDoesNotEndMembership(t *testing.T) {
	testenv.Long(t)
	c := newTestCluster(t)
	m := c.joinAt(c.server.URL(), longLease)
	const buffered = maxBufferedBytes >> 20
	var published, received byte
	receive := func() {
		c.expect(m, cluster.Event{From: m.ID(), Payload: bytes.Repeat([]byte{received}, 1<<20)})
		received++
	}
	for published-received < buffered+12 {
		require.NoError(t, m.Publish(bytes.Repeat([]byte{published}, 1<<20), nil))
		published++
		if published > buffered && published%3 == 0 {
			receive() // restarts the wait for a stalled receiver, which slow publishing would outlast
		}
	}
	receive()
	c.outlive(m)
	assert.Len(t, m.listener.events, buffered)
	for received < published {
		receive()
	}
	c.expectAlive(m)
}

func TestNodeThatStopsReceivingLeaves(t *testing.T) {
	testenv.Long(t)
	c := newTestCluster(t)
	m := c.joinAt(c.server.URL(), 3*shortLease/2)
	c.sql(`SELECT count(pg_notify(prefix, '1 7 ' || i || ' 0 3 YWJj')) FROM bus, generate_series(0, %d) i`, maxBufferedEvents)
	c.expectEnd(m, "stopped receiving")
}

func TestForeignNotificationsAreIgnored(t *testing.T) {
	c := newTestCluster(t)
	m := c.join()
	other := (&testCluster{t, c.server, pgtest.Schema()}).join()
	require.Equal(t, m.ID(), other.ID())
	require.NoError(t, other.Publish([]byte("another schema"), nil))
	require.NoError(t, other.Send(m.ID(), []byte("another schema")))
	other.Leave()
	c.sql(`SELECT pg_notify(prefix, text) FROM bus, unnest(ARRAY['%s']) text`, strings.Join(malformedChunks, "', '"))
	c.expectAlive(m)

	c.sql(`CREATE ROLE %s`, c.schema)
	_, err := c.begin(`SET ROLE `+c.schema).Exec(t.Context(), `SELECT prefix FROM `+c.schema+`.bus`)
	assert.True(t, hasCode(err, codeInsufficientPrivilege), err)
}

func TestPoolerIsDetected(t *testing.T) {
	testenv.Long(t)
	c := newTestCluster(t)
	proxy := newFaultyProxy(t, c.server)
	db := openURL(t, proxy.url, Options{Schema: c.schema})
	proxy.dropNotifications.Store(true)
	_, err := Open(t.Context(), proxy.url, &Options{Schema: c.schema})
	require.ErrorContains(t, err, "transaction pooler")
	_, err = db.Join(t.Context())
	require.ErrorContains(t, err, "transaction pooler")
	assert.Equal(t, "0", c.sql(`SELECT count(*) FROM nodes`))
}

// The delete starts while the put of the same key has yet to commit.
func TestStateFollowsTheLastEvent(t *testing.T) {
	c := newTestCluster(t)
	m := c.join()
	require.NoError(t, m.db.State().Put(t.Context(), "b", "z", nil))
	tx := c.begin(`SELECT FROM state FOR UPDATE`)
	var wg sync.WaitGroup
	for i, event := range []string{"put", "delete"} {
		writes := []cluster.Write{{Bucket: "b", Key: "a", Delete: event == "delete"}, {Bucket: "b", Key: "z"}}
		wg.Go(func() { assert.NoError(t, m.Publish([]byte(event), writes)) })
		c.eventually(func() bool {
			return fmt.Sprint(i+1) == c.sql(`SELECT count(*) FROM pg_stat_activity WHERE application_name = '%s' AND wait_event_type = 'Lock'`,
				m.db.applicationName(m.ID()))
		})
	}
	require.NoError(t, tx.Rollback(t.Context()))
	wg.Wait()
	c.expect(m, cluster.Event{From: m.ID(), Payload: []byte("put")})
	c.expect(m, cluster.Event{From: m.ID(), Payload: []byte("delete")})
	_, found, err := m.db.State().Get(t.Context(), "b", "a")
	require.NoError(t, err)
	assert.False(t, found)
}

func TestUpdatesShareTransactions(t *testing.T) {
	c := newTestCluster(t)
	m := c.join()
	const n = 1000
	var wg sync.WaitGroup
	for i := range n {
		wg.Go(func() { assert.NoError(t, addRow(m, cluster.Set{Name: inbox.Address{Name: fmt.Sprint(i)}}, 1)) })
	}
	wg.Wait()
	assert.Equal(t, "1000|t", c.sql(`SELECT count(*), count(DISTINCT xmin::text) < %d FROM set_rows`, n/2))
}

func TestStatus(t *testing.T) {
	c := newTestCluster(t)
	a, b := c.join(), c.join()
	require.NoError(t, addRow(b, testSet, 1))
	require.NoError(t, addRow(b, testSet, 2))
	require.NoError(t, addRow(b, cluster.Set{Kind: 1}, 1))
	done := make(chan error, 1)
	a.db.Inbox().Put(t.Context(), &inbox.Entry{Data: []byte("abc")}, inbox.Quota{}, func(r inbox.Result) { done <- r.Err })
	require.NoError(t, <-done)

	db := openDB(t, Options{Schema: c.schema})
	status, err := db.Status(t.Context())
	require.NoError(t, err)
	for i := range status.Nodes {
		n := &status.Nodes[i]
		assert.WithinDuration(t, time.Now(), n.Joined, time.Minute)
		assert.True(t, n.LeaseLeft > 0 && n.LeaseLeft <= longLease, n.LeaseLeft)
		n.Joined, n.LeaseLeft = time.Time{}, 0
	}
	want := []NodeStatus{{ID: a.ID(), Name: "test"}, {ID: b.ID(), Name: "test", Sessions: 2}}
	assert.Equal(t, &Status{Nodes: want, Messages: 1, Bytes: 3}, status)

	require.NoError(t, a.db.Close())
	b.Leave()
	status, err = db.Status(t.Context())
	require.NoError(t, err)
	assert.Empty(t, status.Nodes)
	_, err = a.db.Join(t.Context())
	assert.ErrorIs(t, err, inbox.ErrClosed)
}
