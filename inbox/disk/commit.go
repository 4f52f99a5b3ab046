package disk

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/sotto-relay/sotto/inbox"
)

// An op changes the store. The committer applies and finishes ops in the order of their submission.
type op interface {
	apply(*group)     // changes the catalog and the group's batch
	finish(err error) // is called when the change is durable, or has failed with err
}

// A group holds the changes that one fsync makes durable.
type group struct {
	batch  *pebble.Batch
	ops    []op
	number uint64          // zero unless it has changed anything
	last   uint64          // the last Seq put, or zero
	values map[string]bool // values says, for each key of the state that the group changes, whether the key now has a value.

	postponed bool          // the disk has no room for the changes
	written   chan struct{} // closed when the batch is durable or has failed; nil if it is not being written
	answered  chan struct{} // answered is closed when acknowledge has stopped waiting for the write.
}

// followsFailure reports whether the group has accepted a put whose predecessor has been taken back since. It must then
// be taken back too, even if the disk has room again.
func (g *group) followsFailure() bool {
	return slices.ContainsFunc(g.ops, func(o op) bool {
		p, ok := o.(*put)
		return ok && p.stored && p.e.After.Failed()
	})
}

const (
	groupOps   = 512
	groupBytes = 4 << 20
)

// A committer makes all changes to the store. One goroutine, commit, applies ops and collects them in
// groups. A second one, acknowledge, waits until each group is durable and finishes its ops.
//
// Other goroutines may only call submit and run, reserve room in the queue, and read durable.
type committer struct {
	engine  *engine
	catalog *catalog
	clock   *clock

	queue     queue
	groups    chan *group    // groups carries groups from commit to acknowledge.
	turn      chan struct{}  // holds a token while no group is being written
	writing   sync.WaitGroup // writing counts the goroutines that write a group, or wait for such a write.
	stopped   chan struct{}  // closed when acknowledge has returned
	durable   atomic.Uint64  // all entries up to this Seq are durable
	watermark watermark

	// Owned by commit, and so available to op.apply. See meta.go.
	lastGroup uint64        // the number of the last group
	values    int           // the number of values in the state
	ceiling   uint64        // ceiling is the recorded upper bound. No greater Seq has been assigned.
	recorded  time.Duration // when the time was last recorded
	postponed *pebble.Batch // changes that wait for room on the disk; nil if there are none

	// Owned by acknowledge, and so available to op.finish.
	taken map[uint64]bool // taken holds the Seq of each entry that was taken back; see takeBack.

	lastFailed bool // the previous group has failed; owned by the holder of the turn
}

func newCommitter(e *engine, catalog *catalog, clock *clock) *committer {
	c := &committer{
		engine: e, catalog: catalog, clock: clock, taken: make(map[uint64]bool),
		groups: make(chan *group, 1), turn: make(chan struct{}, 1), stopped: make(chan struct{}),
	}
	c.queue.signal, c.watermark.engine = make(chan struct{}, 1), e
	c.turn <- struct{}{}
	return c
}

// start starts the committer's goroutines, once restore has been called.
func (c *committer) start() {
	go c.commit()
	go c.acknowledge()
	if e := c.engine; e.readOnly.Load() {
		e.log.Warn("inbox store: the disk is full; stored messages are delivered, and new ones are refused until space is freed", "dir", e.dir)
		e.background.Go(c.awaitRoom)
	}
}

// stop refuses further ops and finishes the pending ones, without waiting for room on the disk.
func (c *committer) stop() {
	c.engine.fs.patient.Store(false)
	c.queue.end()
	<-c.stopped
	c.engine.fs.patient.Store(false) // again, in case an op has reopened Pebble
	c.writing.Wait()
}

// close writes what remains after stop and engine.quiesce.
func (c *committer) close() {
	e := c.engine
	if e.readOnly.Load() && c.postponed != nil && e.failed() == nil && e.mayReopen() {
		e.reopen()
		e.fs.patient.Store(false)
	}
	switch {
	case e.failed() != nil: // a sum would count changes that were never written, and Pebble may be gone
	case !e.readOnly.Load():
		c.settle()
	case c.postponed != nil:
		e.failure.CompareAndSwap(nil, new(fmt.Errorf("inbox store %s: %w", e.dir, errDiskFull)))
	}
}

// settle flushes the log to tables, where truncation is always detectable and the next
// Open need not replay it. The goroutines must not be running.
func (c *committer) settle() {
	g := &group{batch: c.engine.pebble.NewBatch()}
	c.includePostponed(g)
	c.recordTime(g, 0)
	c.recordSum(g)
	err := c.engine.pebble.Apply(g.batch, pebble.Sync)
	if err == nil {
		err = c.engine.pebble.Flush()
	}
	if err != nil {
		c.engine.fail(err)
	}
}

// submit queues an op. If the committer has stopped, it finishes the op with the store's error.
func (c *committer) submit(o op) {
	if !c.queue.push(o) {
		o.finish(c.engine.err())
	}
}

// run calls do as an op, and waits until its changes are durable. The context ends only the waiting,
// so the variables that do sets may be read only if ended is true. After an error the changes may
// have been made nevertheless, and a crash may undo them.
func (c *committer) run(ctx context.Context, do func(*group)) (ended bool, err error) {
	if err := ctx.Err(); err != nil {
		return false, err
	}
	o := &call{do: do, ended: make(chan struct{})}
	if !c.queue.push(o) {
		return false, c.engine.err()
	}
	select {
	case <-o.ended:
		return true, o.err
	case <-ctx.Done():
		return false, ctx.Err()
	}
}

// A call is the op of committer.run.
type call struct {
	do    func(*group)
	err   error
	ended chan struct{}
}

func (c *call) apply(g *group) { c.do(g) }

func (c *call) finish(err error) {
	c.err = err
	close(c.ended)
}

// commit applies ops. While one group is being written and synced, the next one is gathered, so
// concurrent writers share fsyncs without any timer. That group goes to Pebble only when the previous
// one is durable. If it went sooner, the writers of the previous group would just miss it, and each
// fsync would serve only half of all writers.
func (c *committer) commit() {
	defer close(c.groups)
	for g := c.newGroup(); c.gather(g); {
		var turn <-chan struct{}
		if len(g.ops) > 0 {
			turn = c.turn
		}
		select {
		case <-c.queue.signal:
		case <-turn:
			c.gatherAll(g)
			applied := c.write(g)
			c.groups <- g
			if applied != nil { // the next group reads the state from Pebble
				select {
				case <-applied:
					c.catalog.logsWritten()
				case <-g.answered:
				}
			}
			g = c.newGroup()
		}
	}
}

func (c *committer) newGroup() *group {
	if c.engine.readOnly.Load() { // the batch must not belong to a Pebble that will be replaced
		return &group{batch: new(pebble.Batch)}
	}
	return &group{batch: c.engine.pebble.NewBatch()}
}

// gather applies as many waiting ops as fit into the group. It returns false when the group is empty
// and the queue has ended.
func (c *committer) gather(g *group) bool {
	for len(g.ops) < groupOps && g.batch.Len() < groupBytes {
		o, over := c.queue.next()
		if o == nil {
			return len(g.ops) > 0 || !over
		}
		c.apply(g, o)
	}
	return true
}

// gatherAll yields and gathers until no more ops arrive, so that the writers of the previous group can
// join this one.
func (c *committer) gatherAll(g *group) {
	for had := 0; had < len(g.ops); {
		had = len(g.ops)
		runtime.Gosched()
		c.gather(g)
	}
}

func (c *committer) apply(g *group, o op) {
	defer c.engine.recover()
	g.ops = append(g.ops, o) // first, so that it is finished even if it panics
	if c.engine.failed() == nil {
		o.apply(g)
	}
}

// write hands a group to Pebble, in a goroutine because that blocks on a full disk. The channel is
// closed when Pebble has taken it, and is nil if there is nothing to write.
func (c *committer) write(g *group) <-chan struct{} {
	defer c.engine.recover()
	if c.engine.failed() != nil {
		return nil
	}
	c.catalog.logs.recordHeads(g)
	if c.engine.stalled() || c.lastFailed && g.followsFailure() {
		g.postponed = !g.batch.Empty()
		c.postpone(g)
		return nil
	}
	c.includePostponed(g)
	c.recordTime(g, timeEvery)
	if g.batch.Empty() {
		return nil
	}
	c.recordSum(g)
	applied := make(chan struct{})
	g.written, g.answered = make(chan struct{}), make(chan struct{})
	c.writing.Go(func() {
		defer close(g.written)
		defer c.engine.recover()
		c.engine.throttle()
		err := c.engine.pebble.ApplyNoSyncWait(g.batch, pebble.Sync)
		close(applied)
		if err == nil {
			err = g.batch.SyncWait()
		}
		if err != nil {
			c.engine.fail(err)
			return
		}
		_ = g.batch.Close()
	})
	return applied
}

// acknowledge waits until each group is durable, and finishes its ops.
func (c *committer) acknowledge() {
	defer close(c.stopped)
	for g := range c.groups {
		err := c.await(g)
		if err == nil && g.last > 0 {
			c.durable.Store(g.last)
		}
		if err == nil && g.number > 0 {
			c.watermark.raise(g.number)
		}
		for _, o := range g.ops {
			o.finish(err)
		}
		c.lastFailed = err != nil
		c.turn <- struct{}{}
	}
}

// await returns nil when the group is durable. If the disk has been completely full for too long, it
// stops waiting and takes back the group's puts.
func (c *committer) await(g *group) error {
	if g.written == nil {
		_ = g.batch.Close()
		if err := c.engine.failed(); err != nil || !g.postponed {
			return err
		}
		c.takeBack(g)
		return errDiskFull
	}
	defer close(g.answered)
	for {
		select {
		case <-g.written:
			return c.engine.failed()
		case <-time.After(stuckFor):
		}
		if err := c.engine.failed(); err != nil {
			return err
		}
		if c.engine.fs.lacksRoom() {
			c.stallUntilWritten(g)
			c.takeBack(g)
			return errDiskFull
		}
	}
}

// takeBack hides the entries that a group has put, which nobody has seen yet, and queues their
// deletion behind the changes that still wait to be written.
func (c *committer) takeBack(g *group) {
	u := &undo{committer: c, gone: make(map[inbox.Address][]uint64)}
	c.catalog.mu.Lock()
	defer c.catalog.mu.Unlock()
	for _, o := range g.ops {
		if p, ok := o.(*put); ok && p.stored && !p.isRewrite { // what it has replaced cannot be restored
			seq := p.res.Seq
			if rec := c.catalog.index.Find(p.e.To, seq); rec != nil {
				rec.Leased = inbox.Never
			} else if _, ok := logOf(p.e.To); ok {
				c.catalog.logs.leases[seq] = inbox.Never
			}
			c.taken[seq] = true
			u.gone[p.e.To] = append(u.gone[p.e.To], seq)
		}
	}
	c.queue.push(u)
}

// wasTakenBack reports whether an entry has been taken back and is not deleted yet. Only op.finish
// may call it.
func (c *committer) wasTakenBack(seq uint64) bool { return c.taken[seq] }

// An undo deletes the entries that were taken back.
type undo struct {
	committer *committer
	gone      map[inbox.Address][]uint64
}

func (u *undo) apply(g *group) {
	c := u.committer
	for to, seqs := range u.gone {
		if _, err := c.catalog.delete(c.engine, g, to, seqs); err != nil {
			c.engine.fail(err)
		}
	}
}

func (u *undo) finish(error) {
	c := u.committer
	c.catalog.mu.Lock()
	defer c.catalog.mu.Unlock()
	for _, seqs := range u.gone {
		for _, seq := range seqs {
			delete(c.taken, seq)
			delete(c.catalog.logs.leases, seq) // An entry that was gone before it was taken back may have left a lease.
		}
	}
}
