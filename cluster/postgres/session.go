package postgres

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/retry"
)

// poolSize is the number of connections that a session opens at most for transactions.
const poolSize = 6

// A proxy or a firewall may drop an idle connection, even without closing it. A write that was sent
// on one would have an unknown outcome, so a pooled connection is first pinged if it has been idle
// for trustedIdleTime, or if something has arrived on its socket. Under load, none is.
const (
	trustedIdleTime = 100 * time.Millisecond
	pingTimeout     = time.Second
)

var reconnectBackoff = retry.Backoff{Min: 20 * time.Millisecond, Max: time.Second}

// A session is the set of connections of one membership, or of a DB that has not joined a cluster.
// Once it has failed, it stays so.
type session struct {
	node    cluster.NodeID // 0 outside a cluster
	pool    *pgxpool.Pool
	timeout time.Duration // timeout limits one transaction.

	ctx    context.Context // ends when the session fails; the cause wraps cluster.ErrUnavailable
	cancel context.CancelCauseFunc

	// outage is why the last operation outside a cluster has failed, or nil.
	outage atomic.Pointer[error]

	// leave, if set before the session is installed, is called by DB.Close after the last write.
	leave func()
}

// applicationName returns the application_name of a node's connections, by which other nodes find
// them in pg_stat_activity. It fits the limit of 63 bytes whatever the schema is called.
func (db *DB) applicationName(node cluster.NodeID) string {
	return fmt.Sprint(db.applicationPrefix(), node)
}

func (db *DB) applicationPrefix() string {
	return fmt.Sprintf("sotto %016x ", uint64(db.lockID("schema", nil)))
}

// newSession returns a session that connects on demand. The caller must install or close it.
func (db *DB) newSession(node cluster.NodeID) (*session, error) {
	// A transaction may have to wait until a frozen node that holds its locks has been evicted.
	s := &session{node: node, timeout: max(3*db.o.Lease, 30*time.Second)}
	s.ctx, s.cancel = context.WithCancelCause(context.Background())

	config := db.config.Copy()
	config.MaxConns, config.MinConns, config.MinIdleConns = poolSize, 0, 0
	config.PingTimeout, config.AfterConnect = pingTimeout, registerByteaArrayCodec
	config.ShouldPing = func(_ context.Context, p pgxpool.ShouldPingParams) bool {
		return p.IdleDuration > trustedIdleTime || !socketOf(p.Conn.PgConn()).isQuiet()
	}
	c := &config.ConnConfig.Config
	c.DialFunc, c.OnNotice = s.dialer(c.DialFunc), db.onNotice
	pooler := &poolerCheck{lasting: node != 0}
	setup := fmt.Sprintf("%s SET search_path = %s, pg_temp; SET application_name = '%s'",
		settings, pgx.Identifier{db.o.Schema}.Sanitize(), db.applicationName(node))
	c.AfterConnect = func(ctx context.Context, conn *pgconn.PgConn) error {
		if err := pooler.check(ctx, conn, c); err != nil {
			return err
		}
		_, err := execWithin(ctx, conn, c.ConnectTimeout, setup)
		return err
	}
	var err error
	if s.pool, err = pgxpool.NewWithConfig(s.ctx, config); err != nil {
		s.fail(err)
		return nil, err
	}
	return s, nil
}

// connect opens a connection outside the pool. The caller must close it. It breaks when the session fails.
func (s *session) connect(ctx context.Context) (*pgx.Conn, error) {
	return pgx.ConnectConfig(context.WithValue(ctx, mayDial{}, true), s.pool.Config().ConnConfig)
}

// fail ends the session and breaks its connections, without waiting. The first cause is kept.
func (s *session) fail(cause error) {
	if !errors.Is(cause, cluster.ErrUnavailable) {
		cause = fmt.Errorf("%w: %w", cluster.ErrUnavailable, cause)
	}
	s.cancel(cause)
}

// err returns why the session has failed, or nil.
func (s *session) err() error { return context.Cause(s.ctx) }

// close fails the session and waits until its pool has been released.
func (s *session) close(cause error) {
	s.fail(cause)
	s.pool.Close()
}

// use calls f with a connection of the pool, and passes its error through check. The context is
// not the caller's, because ending it breaks the connection.
func (s *session) use(f func(context.Context, *pgx.Conn) error) error { return s.check(s.try(f)) }

// try is like use, but an error has no consequences.
func (s *session) try(f func(context.Context, *pgx.Conn) error) error {
	if err := s.err(); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.WithValue(s.ctx, mayDial{}, true), s.timeout)
	defer cancel()
	conn, err := s.acquire(ctx)
	if err != nil {
		return err
	}
	defer conn.Release()
	return f(ctx, conn.Conn())
}

// acquire takes a connection from the pool. If a new one is refused, it tries again, and may then
// get one that has been released. A member goes on until ctx ends, because its listening connection
// tells whether the server is lost. Other sessions give up after a second, or at once in an outage.
func (s *session) acquire(ctx context.Context) (*pgxpool.Conn, error) {
	backoff := reconnectBackoff
	var refused time.Time
	for {
		conn, err := s.pool.Acquire(ctx)
		if err == nil {
			return conn, nil
		}
		if refused.IsZero() {
			refused = time.Now()
		}
		if s.node == 0 && (s.outage.Load() != nil || time.Since(refused) > time.Second) || !retry.Sleep(ctx, backoff.Next()) {
			return nil, tidy(err)
		}
	}
}

// newWrite returns a batch for a write transaction. In a cluster it starts with the fence.
//
// Its row lock is logged, so the commit waits for the disk and the standby even if it changes
// nothing. That confirms what it has read, such as the entry that makes a put a repeat.
func (s *session) newWrite() *pgx.Batch {
	b := new(pgx.Batch)
	if s.node != 0 {
		b.Queue(`SELECT fence($1)`, int64(s.node))
	} else {
		b.Queue(`SELECT FROM meta FOR KEY SHARE`)
	}
	return b
}

// commit is like send for a batch from newWrite. Outside a cluster, a connection waits for the
// standby before its first write; a member has done so in Join.
func (db *DB) commit(s *session, b *pgx.Batch) error {
	const hasWritten = "has written"
	return s.use(func(ctx context.Context, conn *pgx.Conn) error {
		if marks := conn.PgConn().CustomData(); s.node == 0 && marks[hasWritten] == nil {
			if err := db.awaitStandby(ctx, conn); err != nil {
				return err
			}
			marks[hasWritten] = true
		}
		return conn.SendBatch(ctx, b).Close()
	})
}

// send runs a batch as one transaction in one round trip. What its callbacks have read is valid
// only if send returns nil.
func (s *session) send(b *pgx.Batch) error {
	return s.use(func(ctx context.Context, conn *pgx.Conn) error { return conn.SendBatch(ctx, b).Close() })
}

// check returns the error to report for a failed operation. In a cluster it fails the session,
// unless the server has rolled the transaction back for a reason that joining again would not cure.
func (s *session) check(err error) error {
	if err == nil {
		s.outage.Store(nil)
		return nil
	}
	if s.node != 0 && !isRefusal(err) {
		s.fail(err)
	}
	if failure := s.err(); failure != nil {
		return failure
	}
	if e, ok := errors.AsType[*pgconn.PgError](err); ok && e.Code == codeDiskFull {
		return fmt.Errorf("postgres: %w: %w", inbox.ErrStorageFull, err)
	}
	wrapped := fmt.Errorf("postgres: %w", err)
	if !isRefusal(err) {
		s.outage.Store(&wrapped)
		s.pool.Reset() // the other connections are probably broken too
	}
	return wrapped
}

// isRefusal reports whether the server has refused a statement for its data or for lack of disk space.
func isRefusal(err error) bool {
	e, ok := errors.AsType[*pgconn.PgError](err)
	return ok && e.SeverityUnlocalized == "ERROR" &&
		(e.Code == codeDiskFull || strings.HasPrefix(e.Code, "22") || strings.HasPrefix(e.Code, "54"))
}

const codeDiskFull = "53100"
