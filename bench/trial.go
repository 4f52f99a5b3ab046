package main

import (
	"context"
	"errors"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// trialTimeout bounds what a trial takes in addition to the measured time.
const trialTimeout = 3 * time.Minute

var errTimeout = errors.New("the trial did not finish in time; a message was lost or the server is stuck")

// A trial is one measurement, with its own server and directory.
type trial struct {
	*rig
	ctx     context.Context         // ends with the first failure, which is its cause
	fail    context.CancelCauseFunc // may be called from any goroutine
	timeout *time.Timer             // fails the trial
	dir     string
	server  *server
	env     []string // additional environment variables of its processes

	throttled bool         // the server's rate limits are the bound, once their bursts are used up
	progress  atomic.Int64 // messages, or other units of work, that have arrived
	stopping  atomic.Bool  // senders are to stop and wait for what is under way
	senders   sync.WaitGroup

	serverCPU func() time.Duration // so far; that of server, unless there are several processes

	cleanupsMu sync.Mutex
	cleanups   []func()
}

func (g *rig) runTrial(ctx context.Context, measure measurement) (sample, error) {
	dir, err := os.MkdirTemp(g.programs, "trial-")
	if err != nil {
		return sample{}, err
	}
	defer os.RemoveAll(dir)
	t := &trial{rig: g, dir: dir}
	t.serverCPU = func() time.Duration { return cpuTime(t.server.pid) }
	t.ctx, t.fail = context.WithCancelCause(ctx)
	t.timeout = time.AfterFunc(g.duration+trialTimeout, func() { t.fail(errTimeout) })
	defer t.timeout.Stop()
	s, err := measure(t)
	if cause := context.Cause(t.ctx); cause != nil {
		err = cause // other errors are its consequences
	}
	t.fail(nil)
	t.senders.Wait()
	for _, f := range slices.Backward(t.cleanups) {
		f()
	}
	if err != nil && t.server != nil {
		err = t.server.withLog(err)
	}
	return s, err
}

// cleanup registers f to run at the end of the trial.
func (t *trial) cleanup(f func()) {
	t.cleanupsMu.Lock()
	defer t.cleanupsMu.Unlock()
	t.cleanups = append(t.cleanups, f)
}

// check fails the trial if err is not nil.
func (t *trial) check(err error) {
	if err != nil {
		t.fail(err)
	}
}

// running reports whether senders are to continue.
func (t *trial) running() bool { return !t.stopping.Load() && t.ctx.Err() == nil }

func (t *trial) sleep(d time.Duration) {
	select {
	case <-time.After(d):
	case <-t.ctx.Done():
	}
}

// observe runs work, which returns how many units it has completed, and returns their rate and cost.
func (t *trial) observe(work func() (units float64)) sample {
	server, clients, start := t.serverCPU(), cpuTime(os.Getpid()), time.Now()
	units := work()
	return sample{
		value:     units / time.Since(start).Seconds(),
		serverCPU: float64((t.serverCPU() - server).Microseconds()) / units,
		clientCPU: float64((cpuTime(os.Getpid()) - clients).Microseconds()) / units,
	}
}

// steadyRate measures the progress of the running senders, in multiples of unit. It then stops
// them, and returns when all that they have sent has arrived.
func (t *trial) steadyRate(unit float64) sample { return t.steadyRateFor(t.duration, unit) }

// steadyRateFor is steadyRate for another length of time.
func (t *trial) steadyRateFor(d time.Duration, unit float64) sample {
	t.sleep(t.warmUp)
	if t.throttled {
		t.sleep(3 * t.warmUp)
	}
	s := t.observe(func() float64 {
		before := t.progress.Load()
		for t.progress.Load() == before && t.ctx.Err() == nil { // a very short time may see no progress
			t.sleep(d)
		}
		return float64(t.progress.Load()-before) / unit
	})
	t.stopping.Store(true)
	t.senders.Wait()
	return s
}

// awaitIdleServer waits until the server has finished the work that an earlier load has left, such as compactions.
func (t *trial) awaitIdleServer() {
	for busy := true; busy && t.ctx.Err() == nil; {
		before := t.serverCPU()
		t.sleep(t.settle)
		busy = t.serverCPU()-before > t.settle/20
	}
}

// inParallel calls do for the numbers below n, 32 at a time, until the trial fails.
func (t *trial) inParallel(n int, do func(i int) error) {
	var next atomic.Int64
	var workers sync.WaitGroup
	for range 32 {
		workers.Go(func() {
			for i := int(next.Add(1)) - 1; i < n && t.ctx.Err() == nil; i = int(next.Add(1)) - 1 {
				t.check(do(i))
			}
		})
	}
	workers.Wait()
}
