//go:build long || medium

package years

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/channel"
	"github.com/sotto-relay/sotto/relay/client/service"
)

var poolIdentity, producerIdentity = testenv.NumberedIdentity(210), testenv.NumberedIdentity(211)

// shiftInterval is the least time between the shifts of the pool.
const shiftInterval = 5 * day

// A pool has a relay of its own, and workers without a Store. It draws no random numbers, because that would change
// the steps of every seed.
type pool struct {
	world     *world
	host      *host
	shifts    int
	lastShift time.Time

	mu   sync.Mutex
	runs []string // "text/attempt", in this shift
}

// mayWork is called when everything else has stopped for a day or more, and returns how much of that time it has used.
func (p *pool) mayWork() time.Duration {
	began := time.Now()
	pauses := []time.Duration{400 * day, shiftInterval + time.Hour, 200 * day}
	if time.Since(p.lastShift) > pauses[p.shifts%len(pauses)] {
		p.workShift()
	}
	return time.Since(began)
}

// workShift takes up the jobs that the last shift has left: a waiting job, a postponed job, a dead job, and a job
// with a subject. It then leaves four more, and a request that must never run.
func (p *pool) workShift() {
	w := p.world
	w.note("the pool works a shift")
	p.host.start()
	defer p.host.stop()
	worker := p.connect(poolIdentity)
	served := service.New(worker, channel.Allow(producerIdentity.Public()), &service.Options{Other: p.handle})
	served.Handle("echo", p.echo)
	var handling sync.WaitGroup
	handling.Go(func() {
		err := served.Run(context.Background(), client.MaxAttempts(2))
		w.check(errors.Is(err, client.ErrClosed), "the worker has ended: %v", err)
	})
	producer := p.connect(producerIdentity)
	if p.shifts > 0 {
		p.takeUp(worker, producer)
	}

	p.shifts++
	p.lastShift = time.Now()
	p.send(producer, "done", client.Read, nil)
	p.send(producer, "dead", client.Read, client.ErrDiscarded)
	p.send(producer, "postponed", client.Stored, nil)
	caller := service.New(producer, nil, nil)
	answer, err := caller.Request(w.ctx(), poolIdentity.Public(), "echo", []byte("asked"))
	w.check(err == nil && string(answer) == "asked", "the request has got the answer %q, with error %v", answer, err)
	p.checkRuns("done/1", "dead/1", "dead/2", "postponed/1", "asked/1")
	w.must("close the worker", worker.Close())
	handling.Wait()
	p.send(producer, "waiting", client.Stored, nil)
	w.must("submit a job", caller.Submit(w.ctx(), poolIdentity.Public(), "echo", []byte("submitted")))
	p.askInVain(caller)
	w.must("close the producer", producer.Close())
}

func (p *pool) askInVain(caller *service.Service) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	_, err := caller.Request(ctx, poolIdentity.Public(), "echo", []byte("late"))
	p.world.check(errors.Is(err, service.ErrOutcomeUnknown), "a request without a worker has ended with error %v", err)
}

func (p *pool) takeUp(worker, producer *client.Client) {
	w := p.world
	for dead, err := range worker.DeadLetters(w.ctx()) {
		w.must("list the dead jobs", err)
		w.check(dead.Text() == "dead" && dead.From == producer.Key(), "the dead job %q is from %v", dead.Text(), dead.From)
		w.must("revive a job", worker.Revive(w.ctx(), dead))
	}
	switch {
	case within(p.lastShift, w.lifetimes.letter):
		p.send(producer, "done", client.Read, nil) // a repeat
		p.checkRuns("waiting/1", "postponed/2", "dead/1", "submitted/1")
	case time.Since(p.lastShift) > w.lifetimes.letter+time.Hour:
		p.checkRuns()
	default:
		p.takeRuns()
	}
}

// handle does every job of an earlier shift.
func (p *pool) handle(_ context.Context, job *client.Letter) error {
	p.record(job.Text(), job.Attempt)
	switch {
	case job.Text() == "done" || time.Since(job.Time) > day:
		return nil
	case job.Text() == "postponed":
		return client.RetryAfter(shiftInterval)
	}
	return client.RetryAfter(0)
}

func (p *pool) echo(_ context.Context, r *service.Request) ([]byte, error) {
	p.record(string(r.Body), r.Attempt)
	return r.Body, nil
}

func (p *pool) record(text string, attempt int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.runs = append(p.runs, fmt.Sprintf("%s/%d", text, attempt))
}

func (p *pool) connect(identity *crypto.Identity) *client.Client {
	w := p.world
	logger := warningLogger(func(line string) {
		w.check(strings.Contains(line, "giving up a job"), "a client of the pool warns: %s", line)
	})
	config := &client.Config{Identity: identity, Dial: p.host.dial, Pool: identity == poolIdentity, Logger: logger}
	c, err := client.New(w.ctx(), config)
	w.must("log in", err)
	return c
}

func (p *pool) send(producer *client.Client, text string, until client.Status, want error) {
	key := client.IdempotencyKey(fmt.Sprint(text, p.shifts))
	_, err := producer.Send(p.world.ctx(), poolIdentity.Public(), client.Text(text), key, client.Until(until))
	p.world.check(errors.Is(err, want), "the job %q has ended with error %v", text, err)
}

func (p *pool) takeRuns() []string {
	settle()
	p.mu.Lock()
	defer p.mu.Unlock()
	runs := p.runs
	p.runs = nil
	return slices.Sorted(slices.Values(runs))
}

func (p *pool) checkRuns(want ...string) {
	slices.Sort(want)
	runs := p.takeRuns()
	p.world.check(slices.Equal(runs, want), "the pool has run %v instead of %v", runs, want)
}

// checkStore checks that the relay has kept only the last shift's jobs, and the IDs of the finished ones, until they expire.
func (p *pool) checkStore() {
	w := p.world
	p.host.tidyUp()
	p.host.stop()
	entries, items := p.host.count()
	var keptEntries, keptCounts int
	if w.lifetimes == defaultLifetimes {
		keptEntries = 6 * p.shifts
		keptCounts = 1 // of the postponed job
	}
	w.check(entries <= keptEntries, "the pool's relay has %d entries instead of at most %d", entries, keptEntries)
	items["pool-jobs"] -= keptCounts
	for bucket, count := range items {
		w.check(count <= w.itemsAllowed(bucket, 0), "the pool's relay has %d items too many in %s", count, bucket)
	}
}
