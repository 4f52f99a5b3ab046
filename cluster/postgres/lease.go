package postgres

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/internal/retry"
)

const renewalsPerLease = 5

// keepAliveInterval returns how long a member's two permanent connections may be idle. It is short
// whatever the lease is, so that a proxy does not close them.
func keepAliveInterval(lease time.Duration) time.Duration {
	return min(lease/renewalsPerLease, 500*time.Millisecond)
}

const (
	codeNotInPrerequisiteState = "55000"
	codeLockNotAvailable       = "55P03"
)

func hasCode(err error, code string) bool {
	e, ok := errors.AsType[*pgconn.PgError](err)
	return ok && e.Code == code
}

// nodeLock returns the advisory lock that a node's listening connection holds.
func (db *DB) nodeLock(node cluster.NodeID) int64 { return db.lockID("node", nil) ^ int64(node) }

// nodeIsDead is the condition on a row of the table nodes whose lease has expired, or whose lock is free. $1 is nodeLock(0).
const nodeIsDead = `(expires < statement_timestamp() OR pg_try_advisory_xact_lock_shared(id # $1))`

// setsLock returns the advisory lock that updates share and an eviction takes exclusively. So the
// two cannot deadlock on rows, and no update that follows a Gone event has seen that node's rows.
func (db *DB) setsLock() int64 { return db.lockID("sets", nil) }

// keepLease renews the lease until that fails, and offers the nodes that it finds dead. conn does
// nothing else, so neither notifications nor locks can delay a renewal.
func (db *DB) keepLease(s *session, conn *pgx.Conn, dead chan<- []cluster.NodeID) error {
	renewals, pings := time.NewTicker(db.o.Lease/renewalsPerLease), time.NewTicker(keepAliveInterval(db.o.Lease))
	defer renewals.Stop()
	defer pings.Stop()
	renew := func(ctx context.Context) error {
		nodes, err := db.renew(ctx, s, conn)
		if len(nodes) > 0 && err == nil {
			select {
			case dead <- nodes:
			default: // the next renewal finds them again
			}
		}
		return err
	}
	ping := func(ctx context.Context) error { return conn.Ping(ctx) }
	for step := renew; ; {
		ctx, cancel := context.WithTimeout(s.ctx, db.o.Lease/2)
		err := step(ctx)
		// The connection holds nothing, so it can be replaced within the same time.
		for backoff := reconnectBackoff; err != nil && conn.IsClosed() && retry.Sleep(ctx, backoff.Next()); {
			var fresh *pgx.Conn
			if fresh, err = s.connect(ctx); err == nil {
				conn = fresh
				err = renew(ctx)
			}
		}
		cancel()
		if err != nil {
			return fmt.Errorf("cannot renew the lease: %w", tidy(err))
		}
		select {
		case <-renewals.C:
			step = renew
		case <-pings.C:
			step = ping
		case <-s.ctx.Done():
			return s.err()
		}
	}
}

func (db *DB) renew(ctx context.Context, s *session, conn *pgx.Conn) (dead []cluster.NodeID, err error) {
	var renewed bool
	err = conn.QueryRow(ctx, `
		WITH renewed AS (UPDATE nodes SET expires = clock_timestamp() + $3 WHERE id = $2 RETURNING id)
		SELECT EXISTS (SELECT FROM renewed), ARRAY(SELECT id FROM nodes WHERE id <> $2 AND `+nodeIsDead+`)
		FROM set_config('synchronous_commit', 'off', true)`,
		db.nodeLock(0), s.node, db.o.Lease).Scan(&renewed, &dead)
	if err == nil && !renewed {
		err = fmt.Errorf("node %d has been evicted", s.node)
	}
	return dead, err
}

// evictDead evicts the nodes that keepLease finds, until the session fails. It connects anew each
// time, because the whole pool may be waiting for locks that a dead node holds.
func (db *DB) evictDead(s *session, dead <-chan []cluster.NodeID) error {
	var warned time.Time
	for {
		select {
		case nodes := <-dead:
			ctx, cancel := context.WithTimeout(s.ctx, s.timeout)
			conn, err := s.connect(ctx)
			if err == nil {
				err = db.evict(ctx, conn, nodes...)
				_ = conn.Close(ctx)
			}
			cancel()
			if err != nil && s.err() == nil && time.Since(warned) > db.o.Lease {
				warned = time.Now()
				db.o.Logger.Warn("cannot evict a node yet", "nodes", nodes, "error", err)
			}
		case <-s.ctx.Done():
			return s.err()
		}
	}
}

// evict terminates the connections of nodes, which may hold locks, and then removes the nodes. The
// error has the code codeLockNotAvailable if it is worth trying again at once.
//
// A commit that waits for a standby is left alone, because terminating it would make it visible.
// The eviction does not wait for one itself: it notifies, and so holds a lock for the whole server.
func (db *DB) evict(ctx context.Context, conn *pgx.Conn, nodes ...cluster.NodeID) error {
	for _, node := range nodes {
		_, err := conn.Exec(ctx, `
			SELECT pg_terminate_backend(pid) FROM pg_stat_activity
			WHERE datname = current_database() AND application_name = $1 AND wait_event IS DISTINCT FROM 'SyncRep'`,
			db.applicationName(node))
		if hasCode(err, codeInsufficientPrivilege) {
			// Its writes are fenced all the same, and the server ends a transaction that it leaves open.
			db.o.Logger.Warn("cannot terminate the connections of a node; use one role for all nodes, or grant pg_signal_backend", "node", node)
		} else if err != nil {
			return err
		}
	}
	var errs []error
	for _, node := range nodes {
		// Updates queue behind an eviction that waits, so it must not wait long.
		var removed bool
		b := new(pgx.Batch)
		b.Queue(`SELECT set_config('lock_timeout', $1, true), set_config('synchronous_commit', 'off', true)`,
			milliseconds(db.o.Lease/renewalsPerLease))
		b.Queue(`SELECT evict($1, $2, $3)`, node, db.setsLock(), appendChunks(nil, node, 0, nil)[0]).
			QueryRow(func(row pgx.Row) error { return row.Scan(&removed) })
		if err := conn.SendBatch(ctx, b).Close(); err != nil {
			errs = append(errs, err)
		} else if removed {
			db.o.Logger.Info("removed a node from the cluster", "node", node)
		}
	}
	return errors.Join(errs...)
}

// remove evicts a membership of this DB that has ended.
func (db *DB) remove(ctx context.Context, conn *pgx.Conn, node cluster.NodeID) error {
	for {
		if err := db.evict(ctx, conn, node); !hasCode(err, codeLockNotAvailable) {
			return err
		}
	}
}

// milliseconds returns d as the value of a server setting.
func milliseconds(d time.Duration) string { return fmt.Sprint(min(d.Milliseconds(), 1<<31-1)) }
