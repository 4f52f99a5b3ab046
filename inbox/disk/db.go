package disk

import (
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/defaults"
	"github.com/sotto-relay/sotto/internal/memlimit"
)

// Options are the options of [Open]. A nil pointer means the defaults.
type Options struct {
	// Quarantine makes Open recover from damage instead of failing: it renames the store's
	// files to names that end in ".bad-<time>", and copies the readable data to a new store.
	// [DB.Rescued] reports the result. To find damage, Open then reads all message data, which
	// takes longer.
	Quarantine bool

	// Existing makes Open fail if there is no store, instead of creating one. Logs of an earlier
	// release are then converted only by the first Put to a log, so that a backup can be inspected.
	Existing bool

	// MaxBytes limits the total size of messages, counting data, names and 128 bytes each.
	// Zero means 64 GiB. MaxMessages limits their number, and thus the size of the index. Zero
	// means 4,000,000, which takes about 1 GB of memory, or 2.5 GB if each has a different
	// recipient, but no more than fit into a quarter of the memory that the process may use.
	// A log counts as one message, and logs may take half of MaxMessages. Beyond either limit,
	// Put fails with inbox.ErrStorageFull.
	MaxBytes    int64
	MaxMessages int

	// Reserve is the disk space, in bytes, kept free for deletions and compactions; the latter
	// use up to half of it. Zero means 128 MiB, or an eighth of a disk smaller than 1 GiB. In
	// addition, space is kept for a copy of recent data that awaits compaction: up to 128 MiB,
	// or more while the disk cannot keep up.
	//
	// With less free space, Put fails with inbox.ErrStorageFull until there is enough again.
	// Stored messages can still be read and deleted. If another program fills the disk
	// completely, also before Open, Delete fails with inbox.ErrStorageFull too, but takes effect,
	// and is written when there is space.
	//
	// A Put that drops entries of a log, and adds at most 4 KiB more than it drops, may exceed
	// MaxBytes a little and use a part of the reserve.
	Reserve int64

	// CacheBytes is the size of the cache of blocks read. Zero means 32 MiB, but at most a
	// sixteenth of the memory that the process may use.
	CacheBytes int64

	// Logger receives events for operators, never the contents of messages. If it is nil,
	// nothing is logged.
	Logger *slog.Logger

	// FS is the file system, for tests. Nil means that of the operating system.
	FS vfs.FS

	tune func(*pebble.Options) // tune lets tests change Pebble's options.
}

func (o *Options) withDefaults() Options {
	var r Options
	if o != nil {
		r = *o
	}
	defaults.Fill(&r.MaxBytes, 64<<30)
	defaults.Fill(&r.MaxMessages, int(memlimit.Share(4*640, 4_000_000))) // an entry takes up to 640 bytes of index
	defaults.Fill(&r.CacheBytes, memlimit.Share(16, 32<<20))
	if r.Logger == nil {
		r.Logger = slog.New(slog.DiscardHandler)
	}
	if r.FS == nil {
		r.FS = vfs.Default
	}
	return r
}

// A DB is an open store. It is safe for concurrent use.
type DB struct {
	// Constant after Open.
	o       Options
	id      []byte
	lock    *lock
	clock   clock
	rescued *Rescue

	// The parts. The committer and the space manager each use the engine and the catalog, but not each
	// other. None of them refers to the DB.
	engine    *engine
	catalog   catalog
	committer *committer
	space     *spaceManager

	files func() *fileStore // creates it on the first call

	version   atomic.Int32  // version is the version that the marker records.
	migration sync.Once     // runs migrate
	scrubbed  time.Duration // when scrubIfDue last started a scrub; owned by the committer
	puts      sync.Pool     // puts holds *put values.
	stopped   chan struct{} // closed when shut has finished
}

// Inbox returns the store of messages. Closing it closes the DB.
func (db *DB) Inbox() inbox.Store { return store{db} }

// State returns the state store. Closing it closes the DB.
func (db *DB) State() inbox.State { return state{db} }

// Err returns nil while the DB is usable, inbox.ErrClosed after Close, and otherwise the
// cause of its failure. A failed DB must be closed and reopened, which may require
// repairing the disk.
func (db *DB) Err() error { return db.engine.err() }

// Damaged returns how many times a damaged entry or block was encountered since Open.
// [DB.Check] gives details.
func (db *DB) Damaged() int64 { return db.engine.damaged.Load() }

// Full reports whether Options.MaxBytes, MaxMessages or Reserve leaves no room for even
// the smallest message.
func (db *DB) Full() bool { return db.space.full() }

// Dir returns the directory.
func (db *DB) Dir() string { return db.engine.dir }

// Close waits until pending writes are durable and unlocks the directory. Later operations fail with
// inbox.ErrClosed. If the DB has failed, Close returns the cause. If the disk is too full for the last
// changes, the error wraps inbox.ErrStorageFull; no change that was reported as successful is lost.
// Close may be called more than once.
func (db *DB) Close() error {
	db.engine.closed.Store(true)
	db.shut()
	db.lock.release()
	return db.engine.failed()
}

// shut stops all goroutines and closes Pebble. Every call waits until that is done.
func (db *DB) shut() {
	if !db.engine.closing.CompareAndSwap(false, true) {
		<-db.stopped
		return
	}
	defer close(db.stopped)
	db.committer.stop()
	db.engine.quiesce()
	defer db.engine.recover()
	db.committer.close()
	db.engine.close()
}
