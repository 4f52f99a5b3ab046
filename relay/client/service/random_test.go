package service_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/service"
	"github.com/sotto-relay/sotto/relay/relaytest"
)

const (
	troubleTime = 2 * time.Minute
	patientTime = 3 * time.Hour // a deadline so long that no fault can explain missing it
)

// A task is a request or a job, and what became of it.
type task struct {
	agent    *simulatedAgent
	isJob    bool
	fails    bool // a request then always fails, and a job fails at its first attempt
	size     int
	start    time.Duration
	timeout  time.Duration
	deadline time.Time

	runs, successes int // guarded by simulation.mu
	answer          []byte
	err             error
}

// A simulatedAgent is an identity with one process at a time, or with two as a pool.
type simulatedAgent struct {
	id        *crypto.Identity
	configure func(*client.Config)
	mayLose   bool // one of its processes has crashed, or has reported an incomplete shutdown; guarded by simulation.mu
}

type simulation struct {
	*rig
	tasks []*task
	mu    sync.Mutex
}

// Two replicas send requests and jobs to a single agent and to a pool, while links fail and the agents restart.
func TestRandomFaults(t *testing.T) {
	count := uint64(100)
	if testenv.Quick() {
		count = 2
	}
	for _, seed := range testenv.Seeds(t, count) {
		t.Run(fmt.Sprint("TEST_SEED=", seed+1), func(t *testing.T) {
			inRig(t, func(_ *testing.T, r *rig) { (&simulation{rig: r}).run(rand.New(rand.NewPCG(seed, 0))) })
		})
	}
}

func (s *simulation) run(random *rand.Rand) {
	store := inbox.NewMemoryState(nil)
	single := &simulatedAgent{id: s.agent, configure: func(c *client.Config) { c.Store = store }}
	pool := &simulatedAgent{id: testenv.Identity(s.t), configure: asWorker}
	for range 40 {
		s.tasks = append(s.tasks, &task{
			agent:   pick(random, single, pool),
			isJob:   random.IntN(4) == 0,
			fails:   random.IntN(5) == 0,
			size:    pick(random, 0, 0, 0, 100_000),
			start:   testenv.RandDuration(random, troubleTime),
			timeout: pick(random, time.Second, 20*time.Second, patientTime, patientTime),
		})
	}

	var running sync.WaitGroup
	replicas := []*process{s.start(s.backend, asWorker), s.start(s.backend, asWorker)}
	for _, replica := range replicas {
		script := faultScript(s.t, random)
		running.Go(func() { replica.network.Play(s.t.Context(), script) })
	}
	for _, agent := range []*simulatedAgent{single, pool, pool} {
		own := rand.New(rand.NewPCG(random.Uint64(), 0))
		running.Go(func() { s.live(agent, own) })
	}
	for number := range s.tasks {
		replica := pick(random, replicas...)
		running.Go(func() { s.send(replica, number) })
	}
	running.Wait()
	time.Sleep(5 * time.Minute)
	s.judge()
}

func pick[T any](random *rand.Rand, choices ...T) T { return choices[random.IntN(len(choices))] }

func faultScript(t *testing.T, random *rand.Rand) []relaytest.Step {
	return relaytest.NewNetwork(t, random.Uint64()).Random(12, troubleTime/6)
}

// live runs an agent's process a few times, with faults, and leaves the last one running.
func (s *simulation) live(agent *simulatedAgent, random *rand.Rand) {
	for restarts := random.IntN(3); ; restarts-- {
		time.Sleep(testenv.RandDuration(random, troubleTime/4))
		p := s.start(agent.id, agent.configure).serve(s.handle, client.Concurrently(4))
		life, end := context.WithTimeout(s.t.Context(), testenv.RandDuration(random, troubleTime/2))
		p.network.Play(life, faultScript(s.t, random))
		end()
		if restarts == 0 {
			return
		}
		mayLose := true
		if crashes := random.IntN(3) == 0; crashes {
			p.unplug()
			p.Close()
		} else {
			mayLose = p.shutdown(time.Minute) != nil
		}
		s.mu.Lock()
		agent.mayLose = agent.mayLose || mayLose
		s.mu.Unlock()
	}
}

func (s *simulation) handle(ctx context.Context, r *service.Request) ([]byte, error) {
	number, err := strconv.Atoi(r.Header.Get("Number"))
	assert.NoError(s.t, err)
	task := s.tasks[number]
	s.mu.Lock()
	task.runs++
	isFirst := task.runs == 1
	assert.True(s.t, task.isJob || time.Now().Before(task.deadline), "request %d has begun late", number)
	s.mu.Unlock()

	select {
	case <-time.After(time.Duration(number) * 50 * time.Millisecond):
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	if task.fails && (isFirst || !task.isJob) {
		return nil, fmt.Errorf("failure %d", number)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	task.successes++
	return r.Body, nil
}

func (t *task) body(number int) string { return fmt.Sprint(number, strings.Repeat("x", t.size)) }

func (s *simulation) send(from *process, number int) {
	task := s.tasks[number]
	time.Sleep(task.start)
	s.mu.Lock()
	task.deadline = time.Now().Add(task.timeout)
	s.mu.Unlock()
	ctx, cancel := context.WithDeadline(s.t.Context(), task.deadline)
	defer cancel()
	to, body := task.agent.id.Public(), []byte(task.body(number))
	header := service.WithHeader(map[string][]string{"Number": {fmt.Sprint(number)}})
	if task.isJob {
		task.err = from.svc.Submit(ctx, to, "test", body, header)
	} else {
		task.answer, task.err = from.svc.Request(ctx, to, "test", body, header)
	}
	assert.False(s.t, time.Now().After(task.deadline), "call %d has outlasted its context", number)
}

func (s *simulation) judge() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for number, task := range s.tasks {
		about := fmt.Sprintf("task %d with %d runs and the error %v", number, task.runs, task.err)
		remote, isRemote := errors.AsType[*service.RemoteError](task.err)
		switch {
		case task.isJob && task.err == nil:
			assert.Positive(s.t, task.successes, about)
		case task.isJob:
			assert.NotEqual(s.t, patientTime, task.timeout, about)
		case task.err == nil:
			assert.True(s.t, string(task.answer) == task.body(number) && !task.fails, about)
		case isRemote:
			assert.Equal(s.t, fmt.Sprint("failure ", number), remote.Message, about)
		case errors.Is(task.err, service.ErrNotDelivered):
			assert.Zero(s.t, task.runs, about)
			assert.NotEqual(s.t, patientTime, task.timeout, about)
		default:
			assert.ErrorIs(s.t, task.err, service.ErrOutcomeUnknown, about)
			assert.True(s.t, task.timeout != patientTime || task.agent.mayLose && task.runs > 0, about)
		}
	}
}
