package postgres

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/inbox"
)

// poolSize is the number of connections that a session opens at most for transactions.
const poolSize = 6

// A session is the set of connections of one membership, or of a DB that has not joined a cluster.
// Once it has failed, it stays so.
type session struct {
	node    cluster.NodeID // 0 outside a cluster
	pool    *pgxpool.Pool
	timeout time.Duration // for one transaction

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
	return fmt.Sprintf("sotto %016x %d", uint64(db.lockID("schema", nil)), node)
}

// newSession returns a session that connects on demand. The caller must install or close it.
func (db *DB) newSession(node cluster.NodeID) (*session, error) {
	// A transaction may have to wait until a frozen node that holds its locks has been evicted.
	s := &session{node: node, timeout: max(3*db.o.Lease, 30*time.Second)}
	s.ctx, s.cancel = context.WithCancelCause(context.Background())

	config := db.config.Copy()
	config.MaxConns, config.MinConns, config.MinIdleConns = poolSize, 0, 0
	config.ConnConfig.RuntimeParams["application_name"] = db.applicationName(node)
	config.ConnConfig.DialFunc = s.dialer(config.ConnConfig.DialFunc)
	if node != 0 {
		// A member notices a lost server on its listening connection, and saves the round trip.
		config.ShouldPing = func(context.Context, pgxpool.ShouldPingParams) bool { return false }
	}
	var err error
	if s.pool, err = pgxpool.NewWithConfig(s.ctx, config); err != nil {
		s.fail(err)
		return nil, err
	}
	return s, nil
}

// mayDial is the key of a context value that allows a session to open a connection.
type mayDial struct{}

// dialer returns a dial function whose connections are closed when the session fails.
//
// It refuses the connection on which pgx sends a cancel request after an I/O error. Cancelling a
// commit that waits for a standby would make it visible although it has not been replicated.
func (s *session) dialer(dial pgconn.DialFunc) pgconn.DialFunc {
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		if ctx.Value(mayDial{}) == nil {
			return nil, errors.New("cancel requests are disabled")
		}
		conn, err := dial(ctx, network, addr)
		if err != nil {
			return nil, err
		}
		return sessionConn{conn, context.AfterFunc(s.ctx, func() { _ = conn.Close() })}, nil
	}
}

type sessionConn struct {
	net.Conn
	stop func() bool
}

func (c sessionConn) Close() error {
	c.stop()
	return c.Conn.Close()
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
	return s.pool.AcquireFunc(ctx, func(c *pgxpool.Conn) error { return f(ctx, c.Conn()) })
}

// newWrite returns a batch for a write transaction. In a cluster it starts with the fence.
func (s *session) newWrite() *pgx.Batch {
	b := new(pgx.Batch)
	if s.node != 0 {
		b.Queue(`SELECT fence($1)`, int64(s.node))
	}
	return b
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
