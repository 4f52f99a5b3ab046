// Package sqlitestore keeps the messages and the state of a relay in an SQLite database. It is an example of a
// complete store, and is meant to be copied:
//
//	db, err := sqlitestore.Open("data", nil)
//	...
//	n, err := node.New(node.Config{Identity: id, Store: db})
//
// It has one connection, which readers and the committer use in turns. The committer takes all changes from a
// queue, so that many of them share one transaction and its fsyncs.
package sqlitestore

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/sotto-relay/sotto/blob"
	"github.com/sotto-relay/sotto/inbox"
)

// Options are the limits of a DB. Keep their sum well below the free space of the disk, because SQLite needs
// some room even to delete.
type Options struct {
	MaxBytes      int64 // approximate limit for messages and the logs of groups; zero means 4 GiB
	MaxStateBytes int64 // approximate limit for the State; zero means 1 GiB
}

// A DB is a node.Store. It is safe for concurrent use.
type DB struct {
	options Options
	files   *blob.Dir
	queue   *queue
	stopped chan struct{} // closed when the committer has ended
	close   func() error

	turn chan struct{} // a lock for conn, for which a caller can stop waiting
	conn *conn         // nil after Close

	// The bytes in use after the last commit, for the methods that must not wait for I/O.
	inboxBytes, stateBytes atomic.Int64
}

// Open opens the store in a directory, and creates both if necessary. Only one DB at a time can have it open.
// o may be nil.
func Open(dir string, o *Options) (*DB, error) {
	if o == nil {
		o = new(Options)
	}
	if o.MaxBytes < 0 || o.MaxStateBytes < 0 {
		return nil, fmt.Errorf("sqlitestore: the limits must not be negative: %+v", *o)
	}
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, fmt.Errorf("sqlitestore: %w", err)
	}
	path := filepath.Join(dir, "sotto.db")
	c, err := openConn(path)
	if err != nil {
		return nil, fmt.Errorf("sqlitestore: cannot open %s: %w", path, err)
	}
	db := &DB{
		options: Options{MaxBytes: cmp.Or(o.MaxBytes, 4<<30), MaxStateBytes: cmp.Or(o.MaxStateBytes, 1<<30)},
		queue:   newQueue(),
		stopped: make(chan struct{}),
		turn:    make(chan struct{}, 1),
		conn:    c,
	}
	if err := db.prepare(c); err != nil {
		_ = c.close()
		return nil, fmt.Errorf("sqlitestore: cannot open %s: %w", path, err)
	}
	db.files = blob.NewDir(filepath.Join(dir, "files")) // only now, since it cleans the directory and needs the lock
	db.close = sync.OnceValue(db.shutDown)
	go db.runCommitter()
	return db, nil
}

func (db *DB) prepare(c *conn) error {
	if err := applySchema(c); err != nil {
		return err
	}
	return db.commit(nil) // measures the space in use
}

// Inbox returns the messages. Closing it closes the DB.
func (db *DB) Inbox() inbox.Store { return store{db} }

// State returns the relay's other data. Closing it closes the DB.
func (db *DB) State() inbox.State { return state{db} }

// Files returns the contents of stored files, which are in a directory beside the database.
func (db *DB) Files() blob.Store { return db.files }

// Close commits the queued changes and closes the database. Shut the node down first.
func (db *DB) Close() error { return db.close() }

func (db *DB) shutDown() error {
	db.queue.close()
	<-db.stopped
	return db.use(context.Background(), func(c *conn) error {
		db.conn = nil
		return c.close()
	})
}

// use waits for the connection and calls f with it. Since the committer holds the connection for a whole
// transaction, f sees only what is durable.
func (db *DB) use(ctx context.Context, f func(*conn) error) error {
	select {
	case db.turn <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	defer func() { <-db.turn }()
	if db.conn == nil {
		return inbox.ErrClosed
	}
	return f(db.conn)
}

// store is the inbox.Store of a DB.
type store struct{ db *DB }

// A relay looks for the optional interfaces at run time, so only these lines notice a wrong signature.
var (
	_ inbox.DurabilityReporter = store{}
	_ inbox.Lister             = store{}
	_ inbox.Inspector          = store{}
	_ inbox.BackwardReader     = store{}
	_ inbox.Rewriter           = store{}
	_ inbox.Meter              = store{}
	_ inbox.Gauge              = store{}
	_ inbox.Gauge              = state{}
)

// Durable implements [inbox.DurabilityReporter]. Senders discard their copy of a message that this store has.
func (store) Durable() bool { return true }

// Close implements [inbox.Store].
func (s store) Close() error { return s.db.Close() }
