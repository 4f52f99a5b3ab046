package postgres

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/pgtest"
)

// sessionState lists what a client has left in the server's session.
const sessionState = `SELECT concat_ws(', ', nullif(current_setting('application_name'), ''),
	(SELECT string_agg(name, ', ') FROM pg_settings WHERE source = 'session' AND name <> 'application_name'),
	(SELECT string_agg(channel, ', ') FROM pg_listening_channels() channel),
	(SELECT string_agg(statement, ', ') FROM pg_prepared_statements),
	(SELECT string_agg(locktype, ', ') FROM pg_locks WHERE locktype = 'advisory' AND pid = pg_backend_pid()),
	nullif(pg_my_temp_schema(), 0))`

func connectTo(t *testing.T, url string) *pgconn.PgConn {
	conn, err := pgconn.Connect(t.Context(), url)
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close(context.Background()) })
	return conn
}

// visitPool holds size server connections of a pooler at once, and checks that they are clean.
func visitPool(t *testing.T, url string, size int) {
	t.Helper()
	for range size {
		conn := connectTo(t, url)
		results, err := conn.Exec(t.Context(), "BEGIN; "+sessionState).ReadAll()
		require.NoError(t, err)
		assert.Empty(t, string(results[1].Rows[0][0]))
		defer func() {
			require.NoError(t, conn.Exec(t.Context(), "COMMIT").Close())
			require.NoError(t, conn.Close(t.Context()))
		}()
	}
}

func TestTransactionPoolerIsLeftUntouched(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	for _, pool := range []struct{ size, roundRobin, otherClients, poolers int }{
		{1, 0, 0, 1}, {2, 1, 0, 1}, {5, 0, 0, 1}, {5, 1, 0, 1}, {2, 0, 4, 1}, {5, 0, 2, 1}, {2, 0, 0, 3},
	} {
		t.Run(fmt.Sprintf("%+v", pool), func(t *testing.T) {
			var addrs []string
			for i := range pool.poolers {
				addrs = append(addrs, pgtest.Shared(t).Pooler(t, "pool_mode = transaction",
					fmt.Sprint("default_pool_size = ", pool.size), fmt.Sprint("server_round_robin = ", pool.roundRobin)))
				visitPool(t, pgtest.URL(addrs[i]), pool.size)
			}
			busy, stop := context.WithCancel(t.Context())
			var others sync.WaitGroup
			for range pool.otherClients {
				conn := connectTo(t, pgtest.URL(addrs[0]))
				others.Go(func() {
					for busy.Err() == nil && assert.NoError(t, conn.Ping(t.Context())) {
					}
				})
			}
			url := pgtest.URL(newBalancer(t, addrs...).addr)
			for range 5 {
				_, err := Open(t.Context(), url, &Options{Schema: pgtest.Schema()})
				assert.ErrorContains(t, err, "transaction pooler")
			}
			stop()
			others.Wait()
			for _, addr := range addrs {
				visitPool(t, pgtest.URL(addr), pool.size)
			}
		})
	}
}

// Each new connection is checked, not only those of Open.
func TestTransactionPoolerAsSecondHost(t *testing.T) {
	testenv.Long(t)
	c := newTestCluster(t)
	direct, pooler := newBalancer(t, c.server.Addr()), c.server.Pooler(t, "pool_mode = transaction", "default_pool_size = 2")
	db := openURL(t, pgtest.URL(direct.addr, pooler), Options{Schema: c.schema})
	direct.refuse.Store(1 << 30)
	db.session().pool.Reset() // Open has left a connection there
	assert.ErrorIs(t, putOne(db.Inbox(), &inbox.Entry{To: ann}, inbox.Quota{}).Err, errPooler)
	_, err := db.Join(t.Context())
	assert.ErrorIs(t, err, errPooler)
	visitPool(t, pgtest.URL(pooler), 2)
}

func TestSessionPoolerWithTLS(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	c := &testCluster{t, pgtest.New(t, &pgtest.Options{TLS: true}), "sotto"}
	secure := func(addr string) string {
		return strings.Replace(pgtest.URL(addr), "disable", "verify-full&sslrootcert="+c.server.Certificate(), 1)
	}
	const size = 9
	url := secure(c.server.Pooler(t, "pool_mode = session", fmt.Sprint("default_pool_size = ", size)))
	m := c.joinAt(url, longLease)
	c.expectAlive(m)
	mustPut(t, m.db.Inbox(), &inbox.Entry{To: ann})
	c.killListener(m)
	c.expectEnd(m, "listening connection")
	c.expectAlive(c.rejoin(m.db))
	require.NoError(t, m.db.Close())
	visitPool(t, url, size)

	assertOpenFails(t, secure(c.server.Pooler(t, "default_pool_size = 1"))+"&connect_timeout=1", Options{}, "nine free connections")
}
