// Package postgres keeps a relay's inbox and state in PostgreSQL 15 or later, and lets several
// relay servers act as one. A [DB] can serve a single relay as its store, or be passed to relay/node
// as a cluster; see docs/scaling.md.
//
// # Design
//
// Transactions express all of inbox.Store, and NOTIFY gives all nodes one order. JetStream has no
// quotas for recipients and senders, core NATS has no common order, and Redis can lose acknowledged
// writes in a failover.
//
// The schema is schema.sql and functions.sql. [Open] creates it under an advisory lock, and refuses other
// versions. The functions' signatures are part of its version, and testdata/v1.sql must open in every later release.
//
//   - Calls wait in bounded queues. What arrives during one batch forms the next, which is one
//     transaction in one round trip. Puts that need a closer look, for example near a quota, follow in a
//     second one. A pool of six connections serves all queues.
//   - A write takes the fence, and then all its advisory locks in sorted order: those of its
//     recipients, and of its senders if SenderTotal applies. Rows of the state are locked in the order
//     of their keys.
//   - A put draws its number from an uncached sequence, and holds its recipient's lock until the
//     commit. So the numbers of an inbox become visible in order, and no cursor skips one.
//   - Quotas are decided under the same lock, and are exact. MaxBytes and the limit of the State are
//     estimates, which each node recounts every minute, and sooner while they are reached.
//   - In a cluster, a lost connection or an unknown outcome ends the membership. Outside one, the next
//     call reconnects.
//
// A node's listening connection holds an advisory lock. A second connection renews its lease five times
// per period, and finds the nodes whose lock is free or whose lease has expired. A renewal or a ping of
// the listener that takes half a lease ends the membership. The fence is a lock on the node's row, FOR
// KEY SHARE. An eviction deletes that row and announces Gone in one transaction, so no write commits
// after Gone.
//
// Commits that notify share a lock for the whole server, so they are asynchronous. For a durable write,
// a second transaction in the same round trip waits for the disk, and one advisory lock orders the
// writes like their events. A receiver that is 32 MiB behind stops reading, and leaves if it takes
// nothing for three leases. Sets are rows of an unlogged table, guarded by advisory locks, so an empty
// set leaves nothing behind.
package postgres

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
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

	// Existing makes Open fail instead of creating the tables, for tools that inspect a schema.
	Existing bool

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

	// For tests: the time of entries, and the time that is compared with the server's.
	now, wall func() time.Time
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
	if c.wall == nil {
		c.wall = time.Now
	}
	if c.now == nil {
		c.now = c.wall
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
	o      Options // o has the defaults filled in.
	config *pgxpool.Config

	current  atomic.Pointer[session]
	upgraded atomic.Bool // see upgradeSchema

	// loneHolder identifies this DB's leases outside a cluster. It is negative, unlike a node's id.
	loneHolder int64

	// Each queue uses one connection at a time, except that puts may use two.
	puts     queue[*put]
	rewrites queue[*rewrite]
	edits    queue[[]*edit]
	writes   queue[*stateWrite]
	pages    queue[*page]
	lookups  queue[query]
	scans    queue[query] // reads that may take long

	purged      purgeCursor
	clock       atomic.Pointer[clockReading] // renewed by each Purge
	clockWasOff atomic.Bool                  // clockWasOff is the state that was logged last.

	inboxUsage, stateUsage usage
	stopMonitor            chan struct{}
	monitoring             sync.WaitGroup

	mu     sync.Mutex // orders install and Close
	closed atomic.Bool
}

// Open connects to a database, and creates the schema's tables if they do not exist. url is a
// postgres:// URL as libpq accepts it, and may name several hosts, of which the primary is used.
// A parameter that asks for protection which is not implemented is an error, and so is a
// transaction pooler. ctx applies only to the call. Errors never contain the password.
func Open(ctx context.Context, url string, o *Options) (*DB, error) {
	db, err := open(ctx, url, o)
	if err != nil {
		return nil, fmt.Errorf("postgres: %w", tidy(err))
	}
	return db, nil
}

func open(ctx context.Context, url string, o *Options) (_ *DB, err error) {
	db := new(DB)
	if db.o, err = o.withDefaults(); err != nil {
		return nil, err
	}
	if db.config, err = parseURL(url); err != nil {
		return nil, err
	}
	db.initStores()
	s, err := db.newSession(0)
	if err != nil {
		return nil, err
	}
	err = db.prepareSchema(ctx, s)
	if err == nil {
		err = db.readClock(ctx, s)
	}
	if err != nil {
		s.close(err)
		return nil, err
	}
	db.current.Store(s)
	db.stopMonitor = make(chan struct{})
	db.monitoring.Go(func() { db.monitor(db.stopMonitor) })
	return db, nil
}

// maxLockingBatch limits the batches that take an advisory lock for each operation. By default the
// server's lock table has room for 64 locks per possible connection.
const maxLockingBatch = 128

func (db *DB) initStores() {
	db.loneHolder = -1 - rand.Int64()
	db.inboxUsage.limit, db.stateUsage.limit = db.o.MaxBytes, db.o.MaxBytes/4
	db.puts = queue[*put]{maxBatch: 2 * maxLockingBatch, run: db.runPuts}
	db.rewrites = queue[*rewrite]{maxBatch: 1, run: db.runRewrites}
	db.edits = queue[[]*edit]{maxBatch: maxLockingBatch, run: db.runEdits}
	db.writes = queue[*stateWrite]{maxBatch: 256, run: db.runStateWrites}
	db.pages = queue[*page]{maxBatch: 512, run: db.runPages}
	db.lookups = queue[query]{maxBatch: 128, run: runQueries}
	db.scans = queue[query]{maxBatch: 1, run: runQueries}
}

// Inbox returns the store of messages. It is also an [inbox.Lister] and an [inbox.DurabilityReporter].
// Expiry and leases follow this machine's clock, so the clocks of all nodes should be synchronized.
// While it is an hour or more off the server's, they follow the earlier of the two, and Purge removes nothing.
func (db *DB) Inbox() inbox.Store { return store{db} }

// State returns the store of the relay's other data.
func (db *DB) State() inbox.State { return state{db} }

// store is the [inbox.Store] of a DB.
type store struct{ db *DB }

// Durable implements [inbox.DurabilityReporter].
func (store) Durable() bool { return true }

// Close implements [inbox.Store]. It closes the DB.
func (st store) Close() error { return st.db.Close() }

// Full reports whether puts are refused because of Options.MaxBytes.
func (db *DB) Full() bool { return db.inboxUsage.room() <= 0 }

// Err returns why the DB cannot be used at present, or nil. In a cluster, an error lasts until the
// next Join. Outside one, it lasts until the database answers again.
func (db *DB) Err() error {
	s := db.session()
	if err := db.check(context.Background(), s); err != nil {
		return err
	}
	if err := s.outage.Load(); err != nil {
		return *err
	}
	return nil
}

// Damaged returns 0, for relay/metrics. PostgreSQL reports damage as an error, and skips nothing.
func (db *DB) Damaged() int64 { return 0 }

// check returns the error with which a call that belongs to s must stop, or nil.
func (db *DB) check(ctx context.Context, s *session) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	if db.closed.Load() {
		return inbox.ErrClosed
	}
	return s.err()
}

// holder returns the value of entries.leased_by for leases that are taken through s.
func (db *DB) holder(s *session) int64 { return cmp.Or(int64(s.node), db.loneHolder) }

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
	giveUp := time.AfterFunc(s.timeout, func() { s.fail(inbox.ErrClosed) })
	defer giveUp.Stop()
	db.puts.close()
	db.rewrites.close()
	db.edits.close()
	db.writes.close()
	db.pages.close()
	db.lookups.close()
	db.scans.close()
	if s.leave != nil {
		s.leave()
	}
	close(db.stopMonitor)
	s.close(inbox.ErrClosed)
	db.monitoring.Wait()
	return nil
}
