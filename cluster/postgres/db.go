// Package postgres keeps a relay's inbox and state in PostgreSQL 15 or later, and lets several
// relay servers act as one. A [DB] can serve a single relay as its store, or be passed to relay/node
// as a cluster; see docs/cluster.md.
package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/sotto-relay/sotto/inbox"
)

// Options configures a [DB]. A nil *Options is equivalent to the zero value.
type Options struct {
	// Schema is the PostgreSQL schema that holds the tables. The default is "sotto".
	Schema string

	// NodeName names this node in logs and in the cluster's status. The default is the host name.
	NodeName string

	// Lease is how long a node may be silent before the others evict it. The default is 10 seconds,
	// and the minimum is 1 second.
	Lease time.Duration

	// MaxBytes is the size of all stored messages beyond which puts fail with
	// inbox.ErrStorageFull. The default is 16 GiB. The State may hold a quarter as much in addition.
	// Both limits are approximate, because a node counts what others have stored once a minute.
	MaxBytes int64

	// Logger receives warnings and changes of membership. If nil, nothing is logged.
	Logger *slog.Logger

	now func() time.Time // for tests
}

func (o *Options) withDefaults() (Options, error) {
	c := *cmp.Or(o, new(Options))
	c.Schema = cmp.Or(c.Schema, "sotto")
	c.Lease = cmp.Or(c.Lease, 10*time.Second)
	c.MaxBytes = cmp.Or(c.MaxBytes, 16<<30)
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	if c.NodeName == "" {
		c.NodeName, _ = os.Hostname()
	}
	if c.now == nil {
		c.now = time.Now
	}
	switch {
	case len(c.Schema) > 63 || strings.ContainsRune(c.Schema, 0) || strings.HasPrefix(c.Schema, "pg_"):
		return c, fmt.Errorf("invalid schema name %q: it must have at most 63 bytes and not start with pg_", c.Schema)
	case c.Lease < time.Second:
		return c, fmt.Errorf("the lease must be at least 1s, not %v", c.Lease)
	case c.MaxBytes < 0:
		return c, errors.New("MaxBytes must not be negative")
	}
	return c, nil
}

// A DB is one node's access to a schema. It is safe for concurrent use.
type DB struct {
	o      Options // with defaults
	config *pgxpool.Config

	current atomic.Pointer[session]

	mu     sync.Mutex // orders install and Close
	closed atomic.Bool
}

// Open connects to a database, and creates the schema's tables if they do not exist. url is a
// postgres:// URL as libpq accepts it, and may name several hosts, of which the primary is used.
// ctx applies only to the call. Errors never contain the password.
func Open(ctx context.Context, url string, o *Options) (*DB, error) {
	db, err := open(ctx, url, o)
	if err != nil {
		return nil, fmt.Errorf("postgres: %w", err)
	}
	return db, nil
}

func open(ctx context.Context, url string, o *Options) (_ *DB, err error) {
	db := new(DB)
	if db.o, err = o.withDefaults(); err != nil {
		return nil, err
	}
	if db.config, err = parseURL(url, db.o.Schema); err != nil {
		return nil, err
	}
	s, err := db.newSession(0)
	if err != nil {
		return nil, err
	}
	if err := db.prepareSchema(ctx, s); err != nil {
		s.close(err)
		return nil, err
	}
	db.current.Store(s)
	return db, nil
}

// session returns the session to which a call that starts now belongs.
func (db *DB) session() *session { return db.current.Load() }

// install makes s the current session and closes the previous one. If the DB has been closed, it
// closes s instead and returns inbox.ErrClosed.
func (db *DB) install(s *session) error {
	db.mu.Lock()
	defer db.mu.Unlock()
	if db.closed.Load() {
		s.close(inbox.ErrClosed)
		return inbox.ErrClosed
	}
	db.current.Swap(s).close(errors.New("the node has joined under a new id"))
	return nil
}

// Close waits for pending writes, leaves the cluster and closes all connections. Closing the Inbox
// or the State has the same effect. Close may be called more than once.
func (db *DB) Close() error {
	db.mu.Lock()
	defer db.mu.Unlock()
	if db.closed.Swap(true) {
		return nil
	}
	s := db.session()
	if s.leave != nil {
		s.leave()
	}
	s.close(inbox.ErrClosed)
	return nil
}
