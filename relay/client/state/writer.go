package state

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/gofrs/flock"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/files"
)

const (
	writeLockName = "write.lock"

	// maxWait is how long an update waits for its turn.
	maxWait = 30 * time.Second

	// The log is rewritten when it exceeds twice its content by this many bytes. A busy Store should rarely
	// pause for that, but the next Open should have little to read.
	slackWhileOpen = 8 << 20
	slackAtClose   = 128 << 10

	// compactionPause follows a failed rewrite, as on a disk that is nearly full.
	compactionPause = 10 * time.Second
)

var errLocked = errors.New("another process has locked the directory; resume or end it if it is suspended")

// An edit adds changes to the next batch, or returns an error and adds none. It runs while the directory
// is locked, and the table is up to date.
type edit func(t *table, pending *batch) error

func noChange(*table, *batch) error { return nil }

type request struct {
	edit edit
	done chan error // has room for the result
}

// A writer makes the changes of one Store. While there are requests, a goroutine locks the directory and writes
// all of them in one frame. Each request has a caller that waits for it, which bounds the queue.
type writer struct {
	log       *logFile
	lock      *flock.Flock
	contended atomic.Bool // the goroutine is waiting for the lock
	closed    atomic.Bool // set under mu

	// writing is held while the directory is locked, and is taken before mu. It guards the next two fields.
	writing       sync.Mutex
	compactionErr error // of the latest attempt
	compactAfter  time.Time

	mu      sync.Mutex
	queue   []*request
	running bool
}

func newWriter(dir string, log *logFile) *writer {
	path := filepath.Join(dir, writeLockName)
	files.PrepareLock(path)
	return &writer{log: log, lock: flock.New(path)}
}

func (w *writer) isClosed() bool { return w.closed.Load() }

// update runs an edit, and waits until its changes are on disk.
func (w *writer) update(ctx context.Context, e edit) error {
	r := &request{edit: e, done: make(chan error, 1)}
	if !w.enqueue(r) {
		return inbox.ErrClosed
	}
	patience := time.NewTicker(maxWait)
	defer patience.Stop()
	for {
		select {
		case err := <-r.done:
			return err
		case <-patience.C:
			if w.contended.Load() && w.withdraw(r) {
				return w.log.named(errLocked)
			}
		case <-ctx.Done():
			if w.withdraw(r) && w.contended.Load() {
				return fmt.Errorf("%w: %w", w.log.named(errLocked), ctx.Err())
			}
			return ctx.Err()
		}
	}
}

// enqueue adds a request, unless the writer is closed.
func (w *writer) enqueue(r *request) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.isClosed() {
		return false
	}
	w.queue = append(w.queue, r)
	if !w.running {
		w.running = true
		go w.run()
	}
	return true
}

// withdraw removes a request, and reports whether it was still in the queue.
func (w *writer) withdraw(r *request) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	i := slices.Index(w.queue, r)
	if i >= 0 {
		w.queue = slices.Delete(w.queue, i, i+1)
	}
	return i >= 0
}

// take empties the queue.
func (w *writer) take() []*request {
	w.mu.Lock()
	defer w.mu.Unlock()
	requests := w.queue
	w.queue = nil
	return requests
}

// continues reports whether the goroutine has more to do. If not, it must end.
func (w *writer) continues() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.running = len(w.queue) > 0
	return w.running
}

func (w *writer) run() {
	for w.continues() {
		if err := w.lockDirectory(); err != nil {
			fail(w.take(), fmt.Errorf("cannot lock %s: %w", w.lock.Path(), err))
			continue
		}
		w.writing.Lock()
		requests := w.take()
		results := w.write(requests)
		_ = w.lock.Unlock()
		w.writing.Unlock()
		for i, r := range requests {
			r.done <- results[i]
		}
	}
}

// lockDirectory cannot be interrupted. If the writer is closed meanwhile, the goroutine finds an empty queue.
func (w *writer) lockDirectory() error {
	locked, err := w.lock.TryLock()
	if locked || err != nil {
		return err
	}
	w.contended.Store(true)
	defer w.contended.Store(false)
	return w.lock.Lock()
}

// write returns the result of each request. The caller holds the directory's lock and w.writing.
func (w *writer) write(requests []*request) []error {
	if len(requests) == 0 {
		return nil
	}
	results := make([]error, len(requests))
	err := w.log.append(func(t *table) []change {
		var pending batch
		for i, r := range requests {
			results[i] = r.edit(t, &pending)
		}
		return pending.changes
	})
	if err == nil && !time.Now().Before(w.compactAfter) {
		w.compactIfWasteful(slackWhileOpen)
	}
	for i := range results {
		results[i] = cmp.Or(err, results[i])
	}
	return results
}

// compactIfWasteful leaves its error for close, because the changes are on disk in any case.
func (w *writer) compactIfWasteful(slack int64) {
	w.compactionErr = nil
	if !w.log.isWasteful(slack) {
		return
	}
	if err := w.log.compact(); err != nil {
		w.compactionErr = fmt.Errorf("cannot remove deleted values from %s: %w", w.log.path, err)
		w.compactAfter = time.Now().Add(compactionPause)
	}
}

// close fails the requests in the queue and any later ones, and waits for those that are being written.
func (w *writer) close() error {
	w.mu.Lock()
	wasClosed := w.closed.Swap(true)
	w.mu.Unlock()
	fail(w.take(), inbox.ErrClosed)

	w.writing.Lock()
	defer w.writing.Unlock()
	if wasClosed || !w.log.isWasteful(slackAtClose) {
		return nil
	}
	// If another process is writing, the rewrite is left to that one.
	lock := flock.New(w.lock.Path()) // the goroutine may still be waiting for w.lock
	locked, _ := lock.TryLock()
	if locked {
		defer lock.Unlock()
		if err := w.log.append(func(*table) []change { return nil }); err != nil {
			return err
		}
		w.compactIfWasteful(slackAtClose)
	}
	return w.compactionErr
}

func fail(requests []*request, err error) {
	for _, r := range requests {
		r.done <- err
	}
}
