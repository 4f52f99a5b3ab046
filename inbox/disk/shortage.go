package disk

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/retry"
)

// The reserve does not help when another program fills the disk. Then nothing is handed to Pebble,
// either because an earlier write is stuck, or because Pebble could only be opened for reading.
// Messages are still read and removed from the index. The removals are postponed in a batch, which
// the number of stored messages and maxPostponed bound, and written as soon as there is room.

const (
	stuckFor     = time.Second // stuckFor is how long a write waits for room before it is reported as refused.
	reopenEvery  = time.Second // reopenEvery is the time between looks at the free space of a read-only store.
	maxPostponed = 8 << 20     // bytes of postponed changes beyond which logs are left as they are
	reopenRoom   = 1 << 20     // reopenRoom is the free space below which opening for writing is not even tried.
)

var errDiskFull = fmt.Errorf("%w: there is no space left on the disk; free some", inbox.ErrStorageFull)

// stalled reports whether changes have to be postponed.
func (e *engine) stalled() bool { return e.readOnly.Load() || e.stuck.Load() }

// hasPostponed reports whether changes wait for room. Only op.apply may call it.
func (c *committer) hasPostponed() bool { return c.postponed != nil }

// mayPostpone reports whether a change to a log could wait for room. Only op.apply may call it.
func (c *committer) mayPostpone() bool {
	return !c.engine.stalled() || c.postponed == nil || c.postponed.Len() < maxPostponed
}

// postpone moves the changes of a group behind those that wait for room.
func (c *committer) postpone(g *group) {
	if g.batch.Empty() {
		return
	}
	if c.postponed == nil {
		c.postponed = new(pebble.Batch)
		c.engine.log.Warn("inbox store: the disk is full; messages delivered from now on will arrive again if the process ends before space is freed", "dir", c.engine.dir)
	}
	if err := c.postponed.Apply(g.batch, nil); err != nil {
		c.engine.fail(err)
	}
	g.batch.Reset()
}

// includePostponed puts the postponed changes in front of those of g.
func (c *committer) includePostponed(g *group) {
	if c.postponed != nil {
		c.postpone(g)
		g.batch, c.postponed = c.postponed, nil
	}
}

// stallUntilWritten postpones all changes until a stuck group has been written.
func (c *committer) stallUntilWritten(g *group) {
	c.engine.stuck.Store(true)
	c.writing.Go(func() {
		<-g.written
		c.engine.stuck.Store(false)
		c.queue.push(&undo{committer: c}) // an empty change, which takes the postponed ones along
	})
}

// An attempt catches the first failure while Pebble is opened for writing.
type attempt struct {
	mu     sync.Mutex
	active bool
	err    error
}

func (a *attempt) begin() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.active, a.err = true, nil
}

// catch reports whether an attempt is active, and has taken the error.
func (a *attempt) catch(err error) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.active && a.err == nil {
		a.err = err
	}
	return a.active
}

func (a *attempt) end() error {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.active = false
	return a.err
}

// openExisting opens Pebble for writing or, if the disk has no room for that, for reading. The files
// are then as a power cut during the first attempt would have left them.
func (e *engine) openExisting(path string) error {
	e.attempt.begin()
	err := e.openPebble(path, true, false)
	e.fs.patient.Store(true) // Let the compactions that have begun wait for room.
	cause := e.attempt.end()
	if cause == nil {
		if err == nil {
			e.readOnly.Store(false)
		}
		return err
	}
	if err == nil {
		_ = e.pebble.Close()
		e.pebble = nil
	}
	if !scarce(cause) {
		return unwritable(path, cause)
	}
	e.fs.removeUnlisted()
	e.readOnly.Store(true)
	return e.openPebble(path, true, true)
}

// awaitRoom runs until a read-only store has been opened for writing, or is closed.
func (c *committer) awaitRoom() {
	for pause := reopenEvery; c.engine.readOnly.Load(); {
		if !retry.Sleep(c.engine.ctx, pause) {
			return
		}
		if pause = reopenEvery; c.engine.mayReopen() {
			_, _ = c.run(c.engine.ctx, func(*group) { c.engine.reopen() })
			pause = reclaimEvery
		}
	}
}

func (e *engine) mayReopen() bool {
	u, err := e.o.FS.GetDiskUsage(e.dir)
	return err != nil || u.AvailBytes >= uint64(min(reopenRoom, e.o.Reserve))
}

// reopen tries to replace the read-only Pebble. Readers wait meanwhile. The committer calls it.
func (e *engine) reopen() {
	e.gate.Lock()
	defer e.gate.Unlock()
	for end := time.Now().Add(time.Second); e.reading.Load() > 0; time.Sleep(time.Millisecond) {
		if time.Now().After(end) {
			return // a long scan, which may be waiting at the gate itself
		}
	}
	err := e.pebble.Close()
	e.pebble = nil
	if err = errors.Join(err, e.openExisting(e.o.FS.PathJoin(e.dir, dbName))); err != nil {
		e.fail(err)
	} else if !e.readOnly.Load() {
		e.fs.letGo()
		e.log.Info("inbox store: there is space on the disk again", "dir", e.dir)
	}
}
