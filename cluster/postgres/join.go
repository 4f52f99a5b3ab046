package postgres

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/wire/protocol"
)

var _ cluster.Cluster = (*DB)(nil)

// Join implements [cluster.Cluster]. A member keeps two connections in addition to those for
// transactions, and opens a third to evict a node. Join fails behind a transaction pooler,
// while commits wait for a synchronous standby, and while nodes with an older protocol number are running.
// Once it has succeeded, such nodes can no longer join.
func (db *DB) Join(ctx context.Context) (cluster.Member, error) {
	previous := db.session()
	switch {
	case db.closed.Load():
		return nil, fmt.Errorf("postgres: %w: %w", cluster.ErrUnavailable, inbox.ErrClosed)
	case previous.node != 0 && previous.err() == nil:
		return nil, errors.New("postgres: the node is already a member")
	}
	ctx, cancel := context.WithTimeout(ctx, previous.timeout)
	defer cancel()
	m, err := db.join(ctx, previous.node)
	if err != nil {
		return nil, fmt.Errorf("postgres: %w: %w", cluster.ErrUnavailable, tidy(err))
	}
	db.o.Logger.Info("joined the cluster", "node", m.s.node, "name", db.o.NodeName)
	return m, nil
}

func (db *DB) join(ctx context.Context, previous cluster.NodeID) (*member, error) {
	id, prefix, err := db.nextNode(ctx, previous)
	if err != nil {
		return nil, err
	}
	s, err := db.newSession(id)
	if err != nil {
		return nil, err
	}
	m := &member{db: db, s: s, prefix: prefix}
	leaseConn, err := m.register(ctx)
	if err != nil {
		s.close(err) // If the node's row exists, its lock is now free and other nodes remove the row.
		return nil, err
	}
	m.start(leaseConn)
	s.leave = m.Leave
	if err := db.install(s); err != nil {
		m.Leave()
		return nil, err
	}
	return m, nil
}

// nextNode removes the previous membership, if any, and returns a new id and the channels' prefix.
func (db *DB) nextNode(ctx context.Context, previous cluster.NodeID) (id cluster.NodeID, prefix string, err error) {
	s, err := db.newSession(0)
	if err != nil {
		return 0, "", err
	}
	defer s.close(inbox.ErrClosed)
	if err := checkNotifications(ctx, s); err != nil {
		return 0, "", err
	}
	conn, err := s.connect(ctx)
	if err != nil {
		return 0, "", err
	}
	defer func() { _ = conn.Close(ctx) }()
	if err := db.awaitStandby(ctx, conn); err != nil {
		return 0, "", err
	}
	if previous != 0 {
		if err := db.remove(ctx, conn, previous); err != nil {
			return 0, "", err
		}
	}
	upgradeErr := setReplicaIdentity(ctx, conn) // matters only if there is a publication
	err = conn.QueryRow(ctx, `UPDATE bus SET last_node = last_node + 1 RETURNING last_node, prefix`).Scan(&id, &prefix)
	if upgradeErr != nil && hasCode(err, codeNotInPrerequisiteState) {
		err = fmt.Errorf("a publication includes the table bus, whose replica identity cannot be set: %w; as its owner, run ALTER TABLE %s REPLICA IDENTITY FULL",
			upgradeErr, pgx.Identifier{db.o.Schema, "bus"}.Sanitize())
	}
	if err != nil {
		return 0, "", err
	}
	return id, prefix, db.raiseProtocol(ctx, conn)
}

// register starts to listen and creates the node's row. It returns the connection for renewals.
func (m *member) register(ctx context.Context) (leaseConn *pgx.Conn, err error) {
	db, s := m.db, m.s
	if leaseConn, err = s.connect(ctx); err != nil {
		return nil, err
	}
	if m.listener, err = newListener(ctx, s, db.o.Lease); err != nil {
		return nil, err
	}
	if err := m.listener.listen(ctx, m.channel(s.node)); err != nil {
		return nil, err
	}
	// The lock comes first, because a row whose lock is free belongs to a dead node.
	var locked bool
	if err := m.listener.conn.QueryRow(ctx, `SELECT pg_try_advisory_lock($1)`, db.nodeLock(s.node)).Scan(&locked); err != nil {
		return nil, err
	}
	if !locked {
		return nil, fmt.Errorf("another connection holds the advisory lock of node %d", s.node)
	}
	name := strings.ToValidUTF8(strings.ReplaceAll(db.o.NodeName, "\x00", ""), "?")
	_, err = leaseConn.Exec(ctx, `
		INSERT INTO nodes (id, name, expires)
		SELECT $1, $2, clock_timestamp() + $3 FROM set_config('sotto.protocol', $4, true)`,
		s.node, name, db.o.Lease, strconv.Itoa(protocol.Number))
	if err != nil {
		return nil, err
	}
	return leaseConn, m.listener.listen(ctx, m.prefix)
}
