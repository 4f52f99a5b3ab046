//go:build long || medium

package letters

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/sim"
	"github.com/sotto-relay/sotto/relay/client"
)

// A worker is an identity that handles jobs, on one device, on two devices that take turns, or on the devices of a pool.
type worker struct {
	world     *world
	name      string
	key       crypto.PublicKey
	devices   []*program
	handlers  int
	mayRepeat int
	results   []result // that its handlers have before the final one

	maxAttempts int // zero unless it is a pool

	// relaying has a stream for each device and each stream of jobs, since a worker handles the jobs of each stream in order.
	relaying map[relayingKey]*stream
}

type relayingKey struct {
	device *program
	origin *stream
}

// A result is what a handler returns.
type result string

const (
	done      result = "nil"
	discarded result = "ErrDiscarded"
	retried   result = "RetryAfter"
	later     result = "ErrLater"
	failed    result = "an error"
)

func (r result) isFinal() bool { return r == done || r == discarded }

// A step is what a handler does with a job at one attempt.
type step struct {
	takes  time.Duration
	result result
	delay  time.Duration // of a retry
	sends  *options      // how the handler sends a job of its own, or nil
}

var errJobFailed = errors.New("the job has failed")

func newWorker(w *world, index int) *worker {
	d, identity := w.dice, testenv.NumberedIdentity(byte(100+index))
	k := &worker{
		world: w, name: fmt.Sprint("w", index), key: identity.Public(), handlers: sim.Pick(d, 1, 4), mayRepeat: sim.Pick(d, 1, 1, 8),
		results: sim.Pick(d, nil, []result{retried}, []result{retried, failed}, []result{retried, failed, later}),
	}
	home, devices := sim.Pick(d, w.hosts...), sim.Pick(d, 1, 1, 2)
	for i := range devices {
		p := newProgram(w, fmt.Sprint("worker", index, string(rune('a'+i))), identity, home)
		p.config.SharedIdentity = devices > 1
		p.work = k.work
		k.devices = append(k.devices, p)
		w.Note("%s: store %v, %d handlers, may repeat %d", p.name, p.hasStore, k.handlers, k.mayRepeat)
	}
	return k
}

// plan returns the steps for one of so many jobs. The last step is final, and is repeated if the job is.
func (k *worker) plan(d sim.Dice, among int) (steps []step) {
	takes := func() time.Duration {
		if d.OneIn(5 + among) {
			return sim.Pick(d, time.Second, 3*time.Second, 15*time.Second)
		}
		return sim.Pick(d, 0, 10*time.Millisecond)
	}
	if k.world.hasPools {
		steps = k.planTrouble(d, among)
	}
	for len(k.results) > 0 && d.OneIn(4+among) {
		steps = append(steps, step{takes: takes(), result: sim.Pick(d, k.results...), delay: sim.Pick(d, 0, time.Second, 5*time.Second, 40*time.Second)})
	}
	final := done
	if d.OneIn(10) {
		final = discarded
	}
	last := step{takes: takes(), result: final}
	if d.OneIn(5) {
		last.sends = &options{until: client.Handed, noWait: d.OneIn(2)}
	}
	return append(steps, last)
}

// addRelaying lets the handlers send jobs to another worker, or to their own worker.
func (k *worker) addRelaying(to *worker) {
	k.relaying = make(map[relayingKey]*stream)
	for _, device := range k.devices {
		p := &producer{program: device}
		for _, from := range k.world.producers {
			for _, origin := range from.streams {
				s := &stream{name: device.name + origin.name, producer: p, worker: to, finished: true}
				k.relaying[relayingKey{device, origin}] = s
				p.streams = append(p.streams, s)
			}
		}
		k.world.handlers = append(k.world.handlers, p)
	}
}

// work handles jobs until the run ends. After a handler's error, it calls Handle again.
func (k *worker) work(r *run) {
	handle := func(ctx context.Context, l *client.Letter) error { return k.handle(ctx, r, l) }
	for {
		err := r.client.Handle(r.ctx, handle, client.Concurrently(k.handlers), client.MayRepeat(k.mayRepeat))
		if !errors.Is(err, errJobFailed) {
			return
		}
		time.Sleep(time.Second)
	}
}

func (k *worker) handle(ctx context.Context, r *run, l *client.Letter) error {
	h := k.world.beginHandling(r, l)
	if h == nil {
		return sim.ErrCrashed
	}
	select {
	case <-time.After(h.takes):
	case <-ctx.Done():
		return ctx.Err()
	}
	if h.result.isDisruption() {
		return k.world.disrupt(ctx, h)
	}
	if h.sends != nil {
		r.send(ctx, k.world.newJob(k.relaying[relayingKey{r.program, h.job.stream}], *h.sends, []step{{result: done}}))
	}
	if h.result != done {
		select {
		case k.world.exposed <- r.program:
			time.Sleep(time.Millisecond)
		default:
		}
	}
	if !k.world.endHandling(h) {
		return sim.ErrCrashed
	}
	switch h.result {
	case discarded:
		return client.ErrDiscarded
	case retried:
		return client.RetryAfter(h.delay)
	case failed:
		return errJobFailed
	case panics:
		panic(errJobFailed)
	case later:
		if !k.world.hasPools {
			k.world.background.Go(func() { k.logInAgain(r.ctx) })
		}
		return client.ErrLater
	}
	return nil
}

// logInAgain fetches a job that was left for later.
func (k *worker) logInAgain(ctx context.Context) {
	select {
	case <-time.After(20 * time.Second):
	case <-ctx.Done():
		return
	}
	k.world.Note("%s logs in again", k.name)
	for _, p := range k.devices {
		p.network.Cut()
	}
}
