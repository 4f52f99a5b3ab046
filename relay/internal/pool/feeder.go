package pool

import (
	"time"

	"github.com/sotto-relay/sotto/internal/wire/poolwire"
	"github.com/sotto-relay/sotto/relay/internal/sendq"
	"github.com/sotto-relay/sotto/relay/msg"
)

// This file brings jobs from the index to a worker's queue.

// leaseTime is long enough that a lease never expires.
const leaseTime = 100 * 365 * 24 * time.Hour

// A handover is a job that a feeder has taken. Its entry field is nil if the entry is gone, or another node has leased it.
type handover struct {
	*job
	mark    mark // nil unless the job repeats a finished job
	message msg.Message
	meta    sendq.Meta
}

// feed passes jobs to the worker until the worker is closed.
func (w *Worker) feed() {
	d := w.dispatcher
	for {
		jobs, alone := w.await()
		if jobs == nil {
			return
		}
		handovers := make([]*handover, len(jobs))
		for i, j := range jobs {
			handovers[i] = &handover{job: j}
		}
		if !d.prepare(handovers) {
			return
		}
		var runnable []*handover
		for _, h := range handovers {
			if o, ok := w.withhold(h, alone); ok {
				d.lockAndReport(o)
			} else {
				runnable = append(runnable, h)
			}
		}
		if !d.persist(func() error { return d.presumeLost(runnable) }) {
			return
		}
		w.send(runnable)
	}
}

// await waits for jobs. alone reports that the result is a single job that runs alone. jobs is nil if the worker is closed.
func (w *Worker) await() (jobs []*job, alone bool) {
	d := w.dispatcher
	for {
		d.mu.Lock()
		jobs, alone = d.pick(w), w.isAlone
		closed := w.closed
		d.mu.Unlock()
		if jobs != nil || closed {
			return jobs, alone
		}
		<-w.wake
	}
}

// prepare reads all that the stores have about the jobs, and leases them in a cluster. It returns false if persist gives up.
func (d *dispatcher) prepare(handovers []*handover) bool {
	t := d.table
	if !d.persist(func() error { return t.readJobs(d.address, handovers) }) {
		return false
	}
	if d.member != nil && !d.persist(func() error { return d.lease(handovers) }) {
		return false
	}
	found := present(handovers)
	if d.member != nil && !d.persist(func() error { return t.refreshCounts(d.address, jobsOf(found)) }) {
		return false
	}
	return d.persist(func() error { return t.findMarks(d.address, found) })
}

// lease leases the jobs' entries, and drops the entries that another node has leased first.
func (d *dispatcher) lease(handovers []*handover) error {
	var seqs []uint64
	for _, h := range present(handovers) {
		seqs = append(seqs, h.seq)
	}
	if len(seqs) == 0 {
		return nil
	}
	config := &d.table.config
	seqs, err := config.Inbox.Lease(config.Context, d.address, time.Now().Add(leaseTime), seqs...)
	if err != nil {
		return err
	}
	leased := make(map[uint64]bool)
	for _, seq := range seqs {
		leased[seq] = true
	}
	for _, h := range handovers {
		if !leased[h.seq] {
			h.entry = nil
		}
	}
	if len(seqs) > 0 {
		d.member.Announce(d.address, seqs, true)
	}
	return nil
}

// withhold reports whether the worker must not get a job, and if so returns the job's outcome.
func (w *Worker) withhold(h *handover, alone bool) (_ outcome, withheld bool) {
	if h.entry == nil {
		return outcome{job: h.job, fate: isGone}, true
	}
	h.message, h.meta = w.dispatcher.table.config.Router.Open(h.entry)
	switch {
	case h.mark.proof() != nil:
		return outcome{job: h.job, fate: isDeleted, id: h.message.ID, mark: h.mark}, true
	case h.count.dead != 0:
	case h.message.ID == msg.ID{}: // no worker could answer a job without an ID
		h.count.dead = poolwire.Unreadable
	case !w.link.Queue.Fits(&h.message):
		h.count.dead = poolwire.TooLarge
	case !h.count.isDue(time.Now()) || h.count.runsAlone() && !alone: // another node has tried it
		return outcome{job: h.job, fate: runsAgain}, true
	default:
		return outcome{}, false
	}
	return outcome{job: h.job, fate: isDead}, true
}

// presumeLost records a loss in advance for the jobs that may crash this process. These include every job that is
// older than the server: the job may have crashed the previous server process, which could then not count the loss.
func (d *dispatcher) presumeLost(handovers []*handover) error {
	now := time.Now()
	var suspects []*job
	for _, h := range handovers {
		if h.stored < d.table.started || h.count.runsAlone() {
			suspects = append(suspects, h.job)
		}
	}
	return d.saveCounts(suspects, func(j *job) count { return j.count.lost(now) })
}

// send queues jobs for the peer.
func (w *Worker) send(handovers []*handover) {
	queue := w.link.Queue
	s := sender{worker: w, progress: queue.Progress(sendq.BacklogWaiter)}
	defer queue.EndProgress(sendq.BacklogWaiter)
	defer s.flush()
	for _, h := range handovers {
		m, attempt, discarded := &h.message, h.count.attempts+1, h.mark != nil
		if !w.assign(h) { // from here on, the job may be answered
			continue
		}
		if attempt > 1 || discarded {
			announcement := w.link.Peer.AnnounceJob(m.From, m.ID, attempt, discarded)
			s.push(func() sendq.Result { return queue.PushPage(announcement) })
		}
		s.push(func() sendq.Result { return queue.PushDirect(m, h.meta) })
	}
}

// assign records that the worker has a job, or else returns the job to the index.
func (w *Worker) assign(h *handover) bool {
	d := w.dispatcher
	d.mu.Lock()
	defer d.mu.Unlock()
	key := messageKey{h.message.From, h.message.ID}
	switch {
	case w.window == 0:
	case w.jobs[key] != nil:
		// The worker has a job with the same sender and ID. One of the two is forged, and the peer's answers could
		// not tell them apart.
		h.count = h.count.postponed(time.Now(), time.Second)
	default:
		h.handed = time.Now()
		w.jobs[key] = h.job
		w.bytes += h.size
		return true
	}
	d.report(outcome{job: h.job, fate: runsAgain})
	return false
}

// A sender pushes to a worker's queue, and flushes it once for several jobs.
type sender struct {
	worker     *Worker
	progress   <-chan struct{}
	needsFlush bool
}

// push calls f until the queue accepts the push, or the worker is closed.
func (s *sender) push(f func() sendq.Result) {
	w := s.worker
	for {
		result := f()
		if result != sendq.Full && result != sendq.NoCredit {
			s.needsFlush = s.needsFlush || result == sendq.NeedsFlush
			return
		}
		s.flush()
		w.dispatcher.mu.Lock()
		closed := w.closed
		w.dispatcher.mu.Unlock()
		if closed {
			return
		}
		select {
		case <-s.progress:
		case <-w.wake:
		}
	}
}

func (s *sender) flush() {
	if s.needsFlush {
		s.needsFlush = false
		s.worker.link.Queue.Flush()
	}
}

// present returns the handovers that have an entry.
func present(all []*handover) (found []*handover) {
	for _, h := range all {
		if h.entry != nil {
			found = append(found, h)
		}
	}
	return found
}

func jobsOf(handovers []*handover) (jobs []*job) {
	for _, h := range handovers {
		jobs = append(jobs, h.job)
	}
	return jobs
}
