package pool

import (
	"slices"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/internal/chans"
	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/relay/msg"
)

// A dispatcher runs one pool on one server. It ends after its last worker has left, and accepts no new worker from then on.
type dispatcher struct {
	table   *Table
	address msg.Address
	terms   Terms  // terms are the terms of the dispatcher's first worker.
	member  Member // nil on a single server; set before the first job is indexed

	started    chan struct{} // closed when the first worker may have jobs
	deserted   chan struct{} // closed when the last feeder has ended
	done       chan struct{} // closed when all goroutines have ended
	toIndex    chan struct{} // signals the indexer
	toSettle   chan struct{} // signals the settler
	formerDone <-chan struct{}

	mu         sync.Mutex
	index      *index
	workers    []*Worker
	draining   *Worker     // gets no jobs until it is idle and can take a job that runs alone; may be nil
	timer      *time.Timer // timer fires when the next postponed job is due.
	timerDue   time.Time   // zero while the timer is stopped
	mustRescan bool
	released   []uint64 // entries that the indexer must read again
	outcomes   []outcome
}

func newDispatcher(t *Table, a msg.Address, link Link) *dispatcher {
	d := &dispatcher{
		table: t, address: a, terms: link.Terms, index: newIndex(), mustRescan: true,
		started: make(chan struct{}), deserted: make(chan struct{}), done: make(chan struct{}),
		toIndex: make(chan struct{}, 1), toSettle: make(chan struct{}, 1),
	}
	d.timer = time.AfterFunc(time.Hour, func() {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.timerDue = time.Time{}
		d.changed()
	})
	d.timer.Stop()
	return d
}

// join adds a worker, or returns nil if the dispatcher is ending.
func (d *dispatcher) join(link Link) *Worker {
	d.mu.Lock()
	defer d.mu.Unlock()
	if chans.Poll(d.deserted) {
		return nil
	}
	w := &Worker{dispatcher: d, link: link, jobs: make(map[messageKey]*job), wake: make(chan struct{}, 1)}
	d.workers = append(d.workers, w)
	d.table.config.Tasks.Go(func() {
		w.feed()
		d.leave(w)
	})
	return w
}

func (d *dispatcher) leave(w *Worker) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.workers = slices.DeleteFunc(d.workers, func(other *Worker) bool { return other == w })
	if len(d.workers) == 0 {
		close(d.deserted)
	}
	d.changed()
}

func (d *dispatcher) isStarted() bool { return chans.Poll(d.started) }

// run runs the indexer and the settler. It returns when the dispatcher is deserted and has settled all jobs.
func (d *dispatcher) run() {
	select {
	case <-d.started:
	case <-d.deserted:
		return
	}
	if d.formerDone != nil {
		<-d.formerDone
	}
	if current := d.table.config.Member; current != nil {
		var err error
		if d.member, err = current(); err != nil { // the node is ending its sessions
			<-d.deserted
			return
		}
	}
	var indexer sync.WaitGroup
	indexer.Go(d.runIndexer)
	d.runSettler()
	indexer.Wait()
}

// changed is called after the index or a worker has changed. The caller holds mu.
func (d *dispatcher) changed() {
	next := d.index.ripen(time.Now())
	switch {
	case next.IsZero() || chans.Poll(d.deserted):
		d.timer.Stop()
		next = time.Time{}
	case !next.Equal(d.timerDue):
		d.timer.Reset(time.Until(next))
	}
	d.timerDue = next
	if d.index.next() == nil && d.index.nextAlone() == nil {
		d.draining = nil
		return
	}
	for _, w := range d.workers {
		if w.room() > 0 {
			chans.Signal(w.wake)
		}
	}
}

func (d *dispatcher) forget(seqs []uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, seq := range seqs {
		d.index.forget(seq)
	}
	if d.draining != nil {
		d.changed()
	}
}

func (d *dispatcher) retryBurial() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.index.hastenBurial()
	d.changed()
}

// batchBytes limits the size of the jobs that a feeder reads at once. A limit is needed because the jobs count
// against no budget until they are in the worker's queue.
const batchBytes = 512 << 10

// pick takes the jobs that w should get now. The caller holds mu.
func (d *dispatcher) pick(w *Worker) (jobs []*job) {
	room := w.room()
	if room == 0 {
		return nil
	}
	w.isAlone = false
	if j := d.index.nextAlone(); j != nil {
		if len(w.jobs) == 0 {
			d.index.take(j)
			w.isAlone = true
			d.draining = nil
			d.changed()
			return []*job{j}
		}
		if d.draining == nil || d.draining.window == 0 {
			d.draining = w
		}
		if d.draining == w {
			return nil
		}
	}
	share := 1 + d.index.due/len(d.workers) // leaves jobs for the other workers that have been woken
	bytes := w.bytes
	for len(jobs) < min(room, share) && bytes-w.bytes < batchBytes {
		j := d.index.next()
		if j == nil || bytes > 0 && bytes+j.size > d.table.config.WindowBytes {
			break
		}
		d.index.take(j)
		bytes += j.size
		jobs = append(jobs, j)
	}
	return jobs
}

// persist repeats call, which uses the stores, until it succeeds. It returns false if the server shuts down or loses
// its cluster first.
func (d *dispatcher) persist(call func() error) bool {
	config := &d.table.config
	backoff := retry.Backoff{Min: 100 * time.Millisecond, Max: 5 * time.Second, Jitter: retry.HalfJitter}
	for d.member == nil || d.member.Err() == nil {
		err := call()
		if err == nil {
			return true
		}
		config.StoreFailed(err)
		if !retry.Sleep(config.Tasks.Context(), backoff.Next()) {
			break
		}
	}
	return false
}
