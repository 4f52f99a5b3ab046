package pool

import (
	"net/netip"
	"time"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/chans"
	"github.com/sotto-relay/sotto/internal/wire/poolwire"
	"github.com/sotto-relay/sotto/relay/internal/sendq"
	"github.com/sotto-relay/sotto/relay/msg"
)

// A Peer is a dialect's session that can be a worker. Its methods return binary messages, and are called from any goroutine.
type Peer interface {
	// AnnounceJob returns the message that precedes a job if the job has been tried before, or repeats a discarded job.
	AnnounceJob(from msg.Address, id msg.ID, attempt uint32, discarded bool) []byte

	// AnnounceWait returns the notice that another session is reading the inbox.
	AnnounceWait() []byte
}

// A Link is a worker's connection.
type Link struct {
	Peer    Peer
	Queue   *sendq.Queue
	Flusher *sendq.Flusher // Flusher belongs to the goroutine that reads from the connection.
	Terms
}

// Terms limit what a pool stores.
type Terms struct {
	Quota  inbox.Quota   // Quota applies to dead jobs.
	TTL    time.Duration // how long finished jobs are remembered; zero means unlimited
	Source netip.Prefix  // the source that is charged for the counts in the State
}

type messageKey struct {
	from msg.Address
	id   msg.ID
}

// A Worker is a session's part in a pool. It is safe for concurrent use. Answers about a job that it does not have are ignored.
type Worker struct {
	dispatcher *dispatcher
	link       Link
	wake       chan struct{} // signals the feeder

	// These are guarded by the dispatcher's lock.
	window  int
	jobs    map[messageKey]*job // the jobs that the peer has not answered
	bytes   int                 // the total size of jobs
	isAlone bool                // the job that it got last must run alone
	started bool
	leaving bool
	closed  bool
}

// room returns how many more jobs the worker may get. The caller holds the dispatcher's lock.
func (w *Worker) room() int {
	if !w.started || w.isAlone && len(w.jobs) > 0 {
		return 0
	}
	return max(w.window-len(w.jobs), 0)
}

// Start lets the worker have jobs once formerDone is closed, or at once if formerDone is nil. Further calls do nothing.
func (w *Worker) Start(formerDone <-chan struct{}) {
	d := w.dispatcher
	d.mu.Lock()
	defer d.mu.Unlock()
	w.started = true
	if !d.isStarted() {
		d.formerDone = formerDone
		close(d.started)
	}
	chans.Signal(w.wake)
}

// Take sets how many unanswered jobs the worker wants.
func (w *Worker) Take(window uint32) {
	d := w.dispatcher
	d.mu.Lock()
	defer d.mu.Unlock()
	if !w.leaving {
		w.window = int(min(window, uint32(d.table.config.WindowMessages)))
		d.changed()
	}
}

// Leave stops giving jobs to the worker. A later Close then does not count the worker's jobs as lost.
func (w *Worker) Leave() {
	d := w.dispatcher
	d.mu.Lock()
	defer d.mu.Unlock()
	w.leaving = true
	w.window = 0
	d.changed()
}

// Close takes back the worker's jobs.
func (w *Worker) Close() {
	d := w.dispatcher
	d.mu.Lock()
	defer d.mu.Unlock()
	now := time.Now()
	for _, j := range w.jobs {
		if !w.leaving {
			d.recount(j, j.count.lost(now))
		}
		d.report(outcome{job: j, fate: runsAgain})
	}
	clear(w.jobs)
	w.closed = true
	w.leaving = true
	w.window = 0
	chans.Signal(w.wake)
}

// Acknowledge finishes a job. Without a proof, the job is deleted but not remembered as finished.
func (w *Worker) Acknowledge(from msg.Address, id msg.ID, proof []byte) {
	w.answer(from, id, func(*job) outcome {
		if len(proof) == 0 {
			return outcome{fate: isDeleted}
		}
		return outcome{fate: isFinished, id: id, mark: newMark(proof)}
	})
}

// Discard finishes a job that the worker has discarded instead of running it successfully.
func (w *Worker) Discard(from msg.Address, id msg.ID) {
	w.answer(from, id, func(*job) outcome { return outcome{fate: isFinished, mark: newMark(nil)} })
}

// Return takes back a job that was not tried.
func (w *Worker) Return(from msg.Address, id msg.ID) {
	w.answer(from, id, func(*job) outcome { return outcome{fate: runsAgain} })
}

// Skip is like Return, but postpones the job.
func (w *Worker) Skip(from msg.Address, id msg.ID) {
	w.answer(from, id, func(j *job) outcome {
		j.count = j.count.postponed(time.Now(), laterDelay)
		return outcome{fate: runsAgain}
	})
}

// Fail counts an attempt, and postpones the job.
func (w *Worker) Fail(from msg.Address, id msg.ID, delay time.Duration) {
	w.answer(from, id, func(j *job) outcome {
		w.dispatcher.recount(j, j.count.failed(time.Now(), delay))
		return outcome{fate: runsAgain}
	})
}

// Bury moves a job to the dead jobs. The channel is closed when the outcome has been written.
func (w *Worker) Bury(from msg.Address, id msg.ID, reason poolwire.Reason) <-chan struct{} {
	written := make(chan struct{})
	known := w.answer(from, id, func(j *job) outcome {
		j.count.dead = max(reason, poolwire.Exhausted)
		return outcome{fate: isDead, written: written}
	})
	if !known {
		close(written)
	}
	return written
}

// answer passes a job to the settler, and reports whether the worker had it. decide runs under the dispatcher's lock.
func (w *Worker) answer(from msg.Address, id msg.ID, decide func(*job) outcome) (known bool) {
	queue := w.link.Queue
	if _, flush := queue.Acknowledge(from, id); flush {
		w.link.Flusher.Schedule(queue)
	}
	queue.Entries().TakeDelivered() // the settler decides what is deleted

	d := w.dispatcher
	d.mu.Lock()
	defer d.mu.Unlock()
	key := messageKey{from, id}
	j := w.jobs[key]
	if j == nil {
		return false
	}
	delete(w.jobs, key)
	w.bytes -= j.size
	o := decide(j)
	o.job = j
	d.report(o)
	chans.Signal(w.wake)
	return true
}

// recount sets the count of a job that has failed or was lost.
func (d *dispatcher) recount(j *job, c count) {
	d.table.failed.Add(uint64(c.attempts - j.count.attempts))
	j.count = c
}
