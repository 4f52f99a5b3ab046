package postgres

import (
	"context"
	"fmt"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/pgtest"
)

func slowFault(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
}

// newRole creates a role that owns the cluster's schema, and returns its URL.
func (c *testCluster) newRole() string {
	c.sql(`CREATE ROLE %[1]s LOGIN PASSWORD '%[2]s'; CREATE SCHEMA %[1]s AUTHORIZATION %[1]s`, c.schema, pgtest.Password)
	return strings.Replace(c.server.URL(), "//postgres:", "//"+c.schema+":", 1)
}

// terminate ends the connections of m whose last query is like pattern, and waits for that.
func (c *testCluster) terminate(m *member, pattern string) {
	c.eventually(func() bool {
		return c.sql(`SELECT pg_terminate_backend(pid, 10000) FROM pg_stat_activity WHERE application_name = '%s' AND query LIKE '%s'`,
			m.db.applicationName(m.ID()), pattern) != ""
	})
}

func TestFaultIdleConnections(t *testing.T) {
	slowFault(t)
	for _, silent := range []bool{false, true} {
		t.Run(fmt.Sprint("silent=", silent), func(t *testing.T) {
			c := newTestCluster(t)
			proxy := newBalancer(t, c.server.Addr())
			proxy.idle.Store(int64(2 * time.Second))
			proxy.silent.Store(silent)
			m := c.joinAt(pgtest.URL(proxy.addr), time.Hour)
			lone := openURL(t, pgtest.URL(proxy.addr), Options{})
			c.expectAlive(m)
			mustPut(t, lone.Inbox(), &inbox.Entry{To: ann})
			c.eventually(func() bool { return proxy.dropped.Load() >= 2 })
			c.expectAlive(m)
			mustPut(t, lone.Inbox(), &inbox.Entry{To: ann})
		})
	}
}

func TestConnectionIsReplaced(t *testing.T) {
	c := newTestCluster(t)
	proxy := newBalancer(t, c.server.Addr())
	m := c.joinAt(pgtest.URL(proxy.addr), longLease)
	admin := connectTo(t, c.server.URL())

	// The pooled connection is used again too soon for its idle time to cause a ping.
	pid := selectInt(t, m.db, `SELECT pg_backend_pid()`)
	require.NoError(t, admin.Exec(t.Context(), fmt.Sprintf(`SELECT pg_terminate_backend(%d)`, pid)).Close())
	pooled := m.s.pool.AcquireAllIdle(t.Context())[0]
	c.eventually(func() bool { return !socketOf(pooled.Conn().PgConn()).isQuiet() })
	pooled.Release()
	proxy.refuse.Store(2)
	c.expectAlive(m)
	assert.Zero(t, proxy.refuse.Load())

	proxy.refuse.Store(1)
	c.terminate(m, "%WITH renewed%")
	expires := c.sql(`SELECT expires FROM nodes`)
	c.eventually(func() bool { return c.sql(`SELECT expires FROM nodes`) != expires })
	c.expectAlive(m)

	lone := openURL(t, pgtest.URL(proxy.addr), Options{})
	proxy.refuse.Store(1)
	mustPut(t, lone.Inbox(), &inbox.Entry{To: ann})
}

func TestTooManyConnections(t *testing.T) {
	testenv.Long(t)
	c := newTestCluster(t)
	m := c.joinAt(c.newRole(), longLease)
	c.expectAlive(m)
	c.sql(`ALTER ROLE %s CONNECTION LIMIT 3`, c.schema)
	var wg sync.WaitGroup
	for range poolSize {
		wg.Go(func() {
			assert.NoError(t, m.s.use(func(ctx context.Context, conn *pgx.Conn) error {
				_, err := conn.Exec(ctx, `SELECT pg_sleep(0.05)`)
				return err
			}))
		})
	}
	wg.Wait()
	c.expectAlive(m)
}

func TestDefaultsOfRoleDoNotApply(t *testing.T) {
	testenv.Long(t)
	c := newTestCluster(t)
	url := c.newRole()
	timeouts := c.sql(`SELECT name FROM pg_settings WHERE name ~ '^(statement|lock|transaction|idle_session|idle_in_transaction_session)_timeout'`)
	for name := range strings.FieldsSeq(timeouts) {
		c.sql(`ALTER ROLE %s SET %s = 500`, c.schema, name)
	}
	c.sql(`ALTER ROLE %s SET default_transaction_isolation = serializable`, c.schema)
	m := c.joinAt(url, longLease)
	for name := range strings.FieldsSeq(timeouts) {
		assert.Zero(t, selectInt(t, m.db, `SELECT setting::bigint FROM pg_settings WHERE name = $1`, name), name)
	}
	require.NoError(t, m.db.State().Put(t.Context(), "b", "k", nil))
	tx := c.begin(`UPDATE state SET value = 'other'`)
	done := make(chan error, 1)
	go func() { done <- m.db.State().Put(t.Context(), "b", "k", nil) }()
	c.sql(`SELECT pg_sleep(0.7)`)
	require.NoError(t, tx.Commit(t.Context()))
	require.NoError(t, <-done)
	c.expectAlive(m)
}

func TestPublicationOfAllTables(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	server := pgtest.New(t, &pgtest.Options{Settings: []string{"wal_level = logical"}})
	dump, err := os.ReadFile("testdata/v1.sql")
	require.NoError(t, err)
	server.SQL(t, string(dump))
	openURL(t, server.URL(), Options{Schema: "earlier"})
	server.SQL(t, `CREATE PUBLICATION everything FOR ALL TABLES;
		CREATE ROLE guest LOGIN PASSWORD '`+pgtest.Password+`' IN ROLE pg_read_all_data, pg_write_all_data`)

	guest := openURL(t, strings.Replace(server.URL(), "//postgres:", "//guest:", 1), Options{Schema: "sotto_v1"})
	_, err = guest.Join(t.Context())
	assert.ErrorContains(t, err, `as its owner, run ALTER TABLE "sotto_v1"."bus" REPLICA IDENTITY FULL`)

	for _, schema := range []string{"earlier", "later", "sotto_v1"} {
		c := &testCluster{t, server, schema}
		m := c.join()
		require.NoError(t, addRow(m, testSet, 1))
		n, err := m.db.Inbox().Delete(t.Context(), ben, mustPut(t, m.db.Inbox(), &inbox.Entry{To: ben}))
		require.NoError(t, err)
		assert.Equal(t, 1, n)
		c.expectAlive(m)
		m.Leave()
		assert.Equal(t, "0|1", c.sql(`SELECT count(*), (SELECT version FROM meta) FROM nodes`))
	}
}

func TestFaultStandbyOutage(t *testing.T) {
	slowFault(t)
	c := &testCluster{t, pgtest.New(t, nil), "sotto"}
	standby := c.server.Standby(t, true)
	a, b := c.joinAt(c.server.URL(), 2*shortLease), c.joinAt(c.server.URL(), 2*shortLease)
	lone := openURL(t, c.server.URL(), Options{Schema: "lone", Lease: shortLease})
	lone.session().timeout = 300 * time.Millisecond
	standby.Stop(t)
	blocked := func() string {
		return c.sql(`SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep' OR wait_event_type = 'Lock'`)
	}

	stored := make(chan error, 1)
	a.db.Inbox().Put(t.Context(), &inbox.Entry{To: ann}, inbox.Quota{}, func(r inbox.Result) { stored <- r.Err })
	c.eventually(func() bool { return blocked() == "1" })
	b.Leave()
	c.expect(a, gone(b))
	c.sql(`SET statement_timeout = '10s'; NOTIFY another_application`)
	c.killListener(a)
	require.ErrorIs(t, <-stored, cluster.ErrUnavailable)
	for i := range 3 {
		for _, db := range []*DB{a.db, b.db} {
			ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
			_, err := db.Join(ctx)
			cancel()
			require.ErrorIs(t, err, cluster.ErrUnavailable)
		}
		require.Error(t, putOne(lone.Inbox(), &inbox.Entry{To: numbered(i)}, inbox.Quota{}).Err)
	}
	var leaving sync.WaitGroup
	leaving.Go(a.Leave)
	_, err := b.db.Join(t.Context())
	assert.ErrorContains(t, err, "synchronous standby")
	leaving.Wait()
	c.eventually(func() bool { return blocked() == "1" || blocked() == "2" }) // a's commit, and at most one of lone
	status, err := openURL(t, c.server.URL(), Options{Schema: c.schema, Existing: true}).Status(t.Context())
	require.NoError(t, err)
	assert.Zero(t, status.Messages, "the unconfirmed entry is visible")

	standby.Start(t)
	c.eventually(func() bool { return blocked() == "0" })
	c.expectAlive(c.rejoin(a.db))
	assert.Len(t, entriesOf(t, a.db.Inbox(), ann), 1)
}

// Cancelling the wait makes the entry visible. Neither the put nor its repetition may succeed.
func TestFaultCancelledCommit(t *testing.T) {
	slowFault(t)
	c := &testCluster{t, pgtest.New(t, &pgtest.Options{Settings: []string{"client_min_messages = error"}}), "sotto"}
	standby := c.server.Standby(t, true)
	lone, member := openURL(t, c.server.URL(), Options{}), c.join().db
	standby.Stop(t)
	for _, db := range []*DB{lone, lone, member} {
		stored := make(chan error, 1)
		db.Inbox().Put(t.Context(), &inbox.Entry{To: ann, ID: inbox.ID{1}}, inbox.Quota{}, func(r inbox.Result) { stored <- r.Err })
		c.eventually(func() bool {
			c.sql(`SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep'`)
			return len(stored) > 0
		})
		assert.Error(t, <-stored)
	}
}
