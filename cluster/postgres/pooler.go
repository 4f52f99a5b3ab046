package postgres

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"strconv"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
)

const poolerAdvice = "connect to PostgreSQL directly, or use session pooling"

var (
	errPooler = errors.New("the URL leads to a transaction pooler, such as PgBouncer with pool_mode=transaction; " + poolerAdvice)

	errNoNotifications = errors.New("notifications do not arrive, probably because the URL leads to a transaction pooler; " + poolerAdvice)
)

// A poolerCheck refuses connections that share their server session with other clients, as they do
// behind a transaction pooler. Settings, prepared statements, advisory locks and LISTEN would stay
// in that session and break its next user, so the check itself leaves nothing there.
type poolerCheck struct {
	// lasting is set for a member, whose session does not outlive a restart of its pooler.
	// Otherwise a result is used only for connections that are opened at about the same time.
	lasting bool

	mu     sync.Mutex
	passed map[string]time.Time // passed has the time of the last successful check for each pooler's address.
}

// poolerProbes is the number of connections with which a pooler is tested, one after the other. One
// is not enough, because the address may be that of a load balancer in front of several poolers.
const poolerProbes = 12

// check tests conn, which has just been opened with config.
func (p *poolerCheck) check(ctx context.Context, conn *pgconn.PgConn, config *pgconn.Config) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	addr := socketOf(conn).addr
	if at, ok := p.passed[addr]; ok && (p.lasting || time.Since(at) < time.Second) {
		return nil
	}
	pid, err := backendPID(ctx, conn, config.ConnectTimeout)
	if err != nil || pid == conn.PID() { // a pooler makes up the process id that it announces
		return err
	}
	probe := config.Copy()
	probe.AfterConnect = nil
	probe.DialFunc = func(ctx context.Context, network, to string) (net.Conn, error) {
		if to != addr {
			return nil, errors.New("skipped")
		}
		return config.DialFunc(ctx, network, to)
	}
	for range poolerProbes {
		if err := compareBackends(ctx, conn, pid, probe); err != nil {
			return err
		}
	}
	if p.passed == nil {
		p.passed = make(map[string]time.Time)
	}
	p.passed[addr] = time.Now()
	return nil
}

// compareBackends checks that conn keeps the backend pid, and that a new connection keeps another.
// A transaction pooler either hands out the backend that was released last, which the two then
// share, or one that has waited longer, so that consecutive queries get different ones.
func compareBackends(ctx context.Context, conn *pgconn.PgConn, pid uint32, config *pgconn.Config) error {
	other, err := pgconn.ConnectConfig(ctx, config)
	if err != nil {
		return err
	}
	defer func() { _ = other.Close(ctx) }()
	pids := map[*pgconn.PgConn]uint32{conn: pid}
	for _, c := range []*pgconn.PgConn{other, other, conn, conn} {
		now, err := backendPID(ctx, c, config.ConnectTimeout)
		if err != nil {
			return err
		}
		before, known := pids[c]
		if pids[c] = now; known && now != before || pids[other] == pid {
			return errPooler
		}
	}
	return nil
}

// backendPID returns the id of the server process that answers conn. The SET has no effect, except
// on proxies that give a client a session of its own once they have seen one.
func backendPID(ctx context.Context, conn *pgconn.PgConn, timeout time.Duration) (uint32, error) {
	results, err := execWithin(ctx, conn, timeout, `BEGIN; SET jit = off; ROLLBACK; SELECT pg_catalog.pg_backend_pid()`)
	if err != nil {
		return 0, err
	}
	if len(results) != 4 || len(results[3].Rows) != 1 || len(results[3].Rows[0]) != 1 {
		return 0, errors.New("the server does not report its process id")
	}
	pid, err := strconv.ParseUint(string(results[3].Rows[0][0]), 10, 32)
	return uint32(pid), err
}

// execWithin runs the first statements of a connection, which a pooler holds back until it has a
// free connection to the server.
func execWithin(ctx context.Context, conn *pgconn.PgConn, timeout time.Duration, sql string) ([]*pgconn.Result, error) {
	limited, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	results, err := conn.Exec(limited, sql).ReadAll()
	if err != nil && limited.Err() != nil && ctx.Err() == nil {
		err = fmt.Errorf("no answer within %v; if the URL leads to a pooler, it must use session pooling and have nine free connections for each node", timeout)
	}
	return results, err
}

// checkNotifications checks that a notification from one connection arrives at another.
func checkNotifications(ctx context.Context, s *session) error {
	channel := "sotto_" + rand.Text()
	var conns [2]*pgconn.PgConn
	arrived := false
	for i, command := range []string{"LISTEN ", "NOTIFY "} {
		config := s.pool.Config().ConnConfig.Config
		config.OnNotification = func(*pgconn.PgConn, *pgconn.Notification) { arrived = arrived || i == 0 }
		conn, err := pgconn.ConnectConfig(context.WithValue(ctx, mayDial{}, true), &config)
		if err != nil {
			return err
		}
		defer func() { _ = conn.Close(ctx) }()
		if err := conn.Exec(ctx, command+channel).Close(); err != nil {
			return err
		}
		conns[i] = conn
	}
	wait, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	err := conns[0].WaitForNotification(wait)
	if pgconn.Timeout(err) {
		err = conns[0].Ping(ctx) // a server that is merely slow sends the notification first
	}
	if err == nil && !arrived {
		return errNoNotifications
	}
	return err
}
