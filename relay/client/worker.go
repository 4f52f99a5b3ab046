package client

import (
	"math"
	"sync"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/brepclient"
	"github.com/sotto-relay/sotto/internal/wire/poolwire"
	"github.com/sotto-relay/sotto/relay/client/internal/inbound"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
)

// A poolWorker asks the relay for as many jobs as the running calls of Handle and Messages want (spec pools.md,
// "Frames"). It is safe for concurrent use. A Client without Config.Pool has a nil *poolWorker, whose methods do nothing.
type poolWorker struct {
	in *inbound.Queue

	mu      sync.Mutex
	conn    *brepclient.Client // conn is the latest connection, or nil.
	wanted  int
	aside   int // aside counts the unanswered letters from conn that no handler gets; see setAside.
	stopped bool
}

// connect is called for each new connection.
func (w *poolWorker) connect(conn *brepclient.Client) {
	w.update(func() {
		w.conn = conn
		w.aside = 0
	})
}

// want asks for n more jobs at a time until end is called. It is safe to call end more than once.
func (w *poolWorker) want(n int) (end func()) {
	w.update(func() { w.wanted += n })
	return sync.OnceFunc(func() { w.update(func() { w.wanted -= n }) })
}

// setAside is for a job that no handler gets. It widens the window by one until the job has been answered, so that
// the job does not keep a handler idle. The answer can take long: a stranger can cause a delay, and a late job is
// answered only after its notice has been sent.
func (w *poolWorker) setAside(a *inbound.Arrival) {
	if !a.IsJob() {
		return
	}
	w.update(func() { w.aside++ })
	conn := a.Session
	a.BeforeAnswer = sync.OnceFunc(func() {
		w.update(func() {
			if w.conn == conn {
				w.aside--
			}
		})
	})
}

// stop permanently stops asking for jobs.
func (w *poolWorker) stop() { w.update(func() { w.stopped = true }) }

// leave tells the relay that the worker is closing. The worker must have had a connection.
func (w *poolWorker) leave() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.conn.Work([16]byte{}, poolwire.Work{Op: poolwire.Leave})
}

func (w *poolWorker) update(change func()) {
	if w == nil {
		return
	}
	w.mu.Lock()
	change()
	if w.conn != nil {
		w.conn.Work([16]byte{}, poolwire.Work{Op: poolwire.Take, Value: uint32(w.window())})
	}
	w.mu.Unlock()
	w.returnUnwanted()
}

// window returns how many jobs to ask for. The caller holds mu.
func (w *poolWorker) window() int {
	if w.stopped || w.wanted == 0 {
		return 0
	}
	return min(w.wanted+w.aside, inbound.WindowLetters)
}

// returnUnwanted gives the waiting jobs back if nobody is going to take them.
func (w *poolWorker) returnUnwanted() {
	if w == nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.window() > 0 {
		return
	}
	for _, a := range w.in.ForgetWaiting() {
		a.Answer(poolwire.Return, 0)
	}
}

// announcedJobs holds the JOB frames of a session whose jobs have not arrived yet.
type announcedJobs map[store.SeenKey]poolwire.Job

func (jobs *announcedJobs) add(f *frame.Brep) {
	job, err := poolwire.DecodeJob(f.Payload)
	if err != nil || len(*jobs) >= inbound.WindowLetters {
		return
	}
	if *jobs == nil {
		*jobs = make(announcedJobs)
	}
	(*jobs)[store.SeenKey{Sender: job.Sender, ID: f.ID}] = job
}

// take returns what the relay has said about the job in a frame.
func (jobs announcedJobs) take(f *frame.Brep) poolwire.Job {
	k := store.SeenKey{Sender: f.Sender, ID: f.ID}
	job := jobs[k]
	delete(jobs, k)
	job.Attempt = min(max(job.Attempt, 1), math.MaxInt32)
	return job
}
