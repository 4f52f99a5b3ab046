package disk

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"runtime/debug"
	"sync"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/chans"
	"github.com/sotto-relay/sotto/internal/defaults"
	"github.com/sotto-relay/sotto/internal/memlimit"
)

// An engine holds Pebble and knows whether it can be used: it may be read-only, stuck on a full disk,
// failed or closed. It knows nothing of messages. It is safe for concurrent use.
//
// The committer may use pebble at any time. Everyone else must call enter first.
type engine struct {
	dir  string
	o    *Options
	log  *slog.Logger
	fs   *guard
	shut func() // stops the whole store after a failure

	pebble  *pebble.DB     // replaced only while readOnly is set, with the gate locked
	gate    sync.RWMutex   // keeps new readers out during reopen and quiesce
	readers sync.WaitGroup // calls between enter and leave
	reading atomic.Int32   // reading is the number of those calls.

	ctx        context.Context // cancelled by quiesce
	cancel     context.CancelFunc
	background sync.WaitGroup // goroutines that end with ctx

	running  atomic.Bool // Open has succeeded
	closing  atomic.Bool // shut has begun, because of Close or a failure
	closed   atomic.Bool // Close has been called
	failure  atomic.Pointer[error]
	attempt  attempt
	readOnly atomic.Bool // the disk had no room to open Pebble for writing
	stuck    atomic.Bool // a write has waited too long for room, and still does

	extension atomic.Pointer[logExtension] // nil if the logs have none

	// Set by Pebble's events.
	flushed atomic.Bool           // a memtable was flushed since the last throttle
	blocked atomic.Pointer[error] // why a compaction could not read a table
	warned  atomic.Int64          // when a failed compaction was last logged
	damaged atomic.Int64          // see DB.Damaged
}

func newEngine(dir string, o *Options, shut func()) *engine {
	e := &engine{dir: dir, o: o, log: o.Logger, shut: shut}
	e.fs = &guard{FS: o.FS, fail: e.fail}
	e.ctx, e.cancel = context.WithCancel(context.Background())
	return e
}

// fitDisk sets Options.Reserve if it is zero, and returns how much goes to Pebble's log before it is
// written to tables. Pebble keeps up to five logs of that size, mostly for reuse, which must fit on a
// small disk. Each log also has a table of its size in memory.
func (e *engine) fitDisk() (logSize uint64) {
	total := int64(math.MaxInt64)
	if u, err := e.o.FS.GetDiskUsage(e.dir); err == nil {
		total = int64(u.TotalBytes)
	}
	defaults.Fill(&e.o.Reserve, min(128<<20, max(1, total/8)))
	return uint64(max(1<<20, min(memlimit.Share(32, 32<<20), total/128)))
}

// openPebble opens Pebble. A panic of Pebble counts as damage.
func (e *engine) openPebble(path string, ready, readOnly bool) (err error) {
	e.fs.reset()
	e.blocked.Store(nil)
	logSize := e.fitDisk()
	o := &pebble.Options{
		FS:                 e.fs,
		CacheSize:          e.o.CacheBytes + 2*int64(logSize), // Pebble deducts its two tables in memory from the cache
		MemTableSize:       logSize,
		FormatMajorVersion: pebble.FormatTableFormatV6, // the newest without blob files, which are experimental
		ErrorIfExists:      !ready,
		ErrorIfNotExists:   ready,
		ReadOnly:           readOnly,
		Logger:             pebbleLog{e},
		EventListener:      e.events(),
	}
	limitCompactions(o, e.o.Reserve)
	// Most messages are encrypted, so compression would only cost time.
	o.ApplyCompressionSettings(func() pebble.DBCompressionSettings { return pebble.DBCompressionNone })
	if e.o.tune != nil {
		e.o.tune(o)
	}
	defer func() {
		if p := recover(); p != nil {
			err = fmt.Errorf("%v", p)
		}
		switch f := e.failed(); {
		case err == nil:
		case f != nil:
			err = unwritable(path, f)
		case environmental(err):
			err = unreadable(path, err)
		default:
			err = &openError{path: path, what: "is damaged", damaged: true, err: err}
		}
	}()
	e.pebble, err = pebble.Open(path, o)
	return err
}

// err implements DB.Err.
func (e *engine) err() error {
	if e.closed.Load() {
		return inbox.ErrClosed
	}
	return e.failed()
}

func (e *engine) failed() error {
	if f := e.failure.Load(); f != nil {
		return *f
	}
	return nil
}

// check returns the error of ctx or of the store, for calls that do not pass through the committer.
func (e *engine) check(ctx context.Context) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	return e.err()
}

// fail makes every later call return err. Pending operations fail too. It does not block.
func (e *engine) fail(err error) {
	if e.attempt.catch(err) {
		e.fs.goDark()
		return
	}
	if scarce(err) && e.closing.Load() {
		e.failure.CompareAndSwap(nil, new(fmt.Errorf("inbox store %s: %w (%w)", e.dir, errDiskFull, err)))
		e.fs.goDark()
		return
	}
	if scarce(err) {
		err = fmt.Errorf("%w: %w", inbox.ErrStorageFull, err)
	}
	err = fmt.Errorf("inbox store %s has failed: %w", e.dir, err)
	if !e.failure.CompareAndSwap(nil, &err) {
		return
	}
	e.log.Error("inbox store has failed; repair the disk, then restart the process", "dir", e.dir, "err", line(err))
	e.fs.goDark()
	if e.running.Load() {
		go e.shut() // Pebble does not know of the failure, and would keep working
	}
}

// recover, when deferred, turns a panic into a failure of the store, so that the program goes on.
func (e *engine) recover() {
	if p := recover(); p != nil {
		e.log.Error("inbox store: panic", "panic", fmt.Sprint(p), "stack", string(debug.Stack()))
		e.fail(fmt.Errorf("panic: %v", p))
	}
}

// damage counts and logs data that could not be read.
func (e *engine) damage(what string, err error) {
	e.damaged.Add(1)
	e.log.Error("inbox store: "+what, "dir", e.dir, "err", line(err))
}

// enter begins a read from Pebble, which ends with leave. It returns
// [DB.Err] once that is not nil.
func (e *engine) enter() error {
	e.gate.RLock()
	defer e.gate.RUnlock()
	err := e.err()
	if err == nil {
		e.readers.Add(1)
		e.reading.Add(1)
	}
	return err
}

// leave ends a read, and replaces its error if the store has failed meanwhile, possibly through a
// panic of that read, or if Close has interrupted it.
func (e *engine) leave(err *error) {
	if f := e.failed(); f != nil {
		*err = f
	} else if e.closed.Load() && errors.Is(*err, context.Canceled) {
		*err = inbox.ErrClosed
	}
	e.reading.Add(-1)
	e.readers.Done()
}

// get calls use with the body of a value, which is valid during the call.
func (e *engine) get(key []byte, use func(body []byte) error) (err error) {
	if err := e.enter(); err != nil {
		return err
	}
	defer e.leave(&err)
	defer e.recover()
	return e.lookup(key, use)
}

// lookup is get for the committer, and for callers of enter.
func (e *engine) lookup(key []byte, use func(body []byte) error) error {
	value, c, err := e.pebble.Get(key)
	if err != nil {
		return err
	}
	defer func() { _ = c.Close() }()
	body, err := unseal(value, key)
	if err != nil {
		return err
	}
	return use(body)
}

// flush waits until all changes so far are in tables.
func (e *engine) flush(ctx context.Context) error {
	if e.stalled() {
		return errDiskFull
	}
	flushed, err := e.pebble.AsyncFlush()
	if err != nil {
		return err
	}
	return chans.Await(ctx, flushed)
}

// quiesce cancels the background work, and waits for that and for all reads. err must already return
// an error, so that no new read begins.
func (e *engine) quiesce() {
	e.gate.Lock() // waits for callers of enter that have not seen the error, and will count as readers
	e.cancel()
	e.gate.Unlock()
	e.background.Wait()
	e.readers.Wait()
}

// close closes Pebble, unless a failed reopen has done so.
func (e *engine) close() {
	if e.pebble == nil {
		return
	}
	if err := e.pebble.Close(); err != nil {
		e.log.Error("inbox store: close", "dir", e.dir, "err", line(err))
	}
}

// isDamage reports whether an error means that the data on the disk is not what was written.
func isDamage(err error) bool {
	return errors.Is(err, errDamaged) || pebble.IsCorruptionError(err)
}
