//go:build (long || medium) && unix

package cluster

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/pgtest"
	"github.com/sotto-relay/sotto/internal/testenv/servetest"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/transport/ws"
)

const workerKills = 200

// TestPoolSurvivesKills kills workers in Go and Node.js while jobs flow. Each job must be done, if necessary after its revival.
func TestPoolSurvivesKills(t *testing.T) {
	if testenv.Quick() {
		t.Skip("takes minutes; run it with -long")
	}
	programs := [][]string{{os.Args[0]}, buildNodeWorker(t)}
	t.Run("disk", func(t *testing.T) {
		killWorkers(t, programs, []*servetest.Process{servetest.Serve(t, "--data", t.TempDir())})
	})
	t.Run("postgres", func(t *testing.T) {
		url := pgtest.Shared(t).URL()
		killWorkers(t, programs, servetest.StartCluster(t, []string{url, url}))
	})
}

// buildNodeWorker builds the worker for Node.js, and returns its command line.
func buildNodeWorker(t *testing.T) []string {
	const sdk = "../../../sdk/js"
	npm := func(args ...string) {
		cmd := exec.Command(servetest.Tool(t, "npm"), args...)
		cmd.Dir = sdk
		out, err := cmd.CombinedOutput()
		require.NoError(t, err, "%s", out)
	}
	if _, err := os.Stat(filepath.Join(sdk, "node_modules")); err != nil {
		npm("ci", "--ignore-scripts", "--no-audit", "--no-fund")
	}
	npm("exec", "--no", "--", "tsc", "-p", "tsconfig.test.json")
	return []string{servetest.Tool(t, "node"), filepath.Join(sdk, "build/test/killedworker.js")}
}

func killWorkers(t *testing.T, programs [][]string, nodes []*servetest.Process) {
	seed := testenv.Seed(t)
	random := rand.New(rand.NewPCG(seed, 0))
	p := &killedPool{t: t, id: testenv.Identity(t), done: make(map[int]int)}
	workers := make([]*workerProcess, 2*len(programs))
	start := func(i int, isFixed bool) {
		url := nodes[random.IntN(len(nodes))].URL()
		settings := workerSettings{URL: url, MayRepeat: []int{4, 16}[random.IntN(2)], IsFixed: isFixed}
		workers[i] = p.start(programs[i%len(programs)], settings)
	}
	for i := range workers {
		start(i, false)
	}
	servetest.Eventually(t, "the workers have connected", func() bool { return sumOf(nodes, "sotto_pool_workers") == len(workers) })

	stopProducer := p.produce(nodes[0], rand.New(rand.NewPCG(seed, 1)))
	kills, inJobs := make([]int, len(programs)), 0
	for n := range workerKills {
		i := n % len(workers) // in turn, so that the others start meanwhile
		servetest.Eventually(t, "the victim has begun a job", func() bool { return workers[i].begun.Load() > 0 })
		time.Sleep(testenv.RandDuration(random, 100*time.Millisecond))
		if workers[i].kill() > 0 {
			inJobs++
		}
		kills[i%len(programs)]++
		start(i, false)
	}
	total := stopProducer()

	operator, err := client.New(t.Context(), &client.Config{
		Identity: p.id, Dial: ws.Dialer(nodes[len(nodes)-1].URL(), nil), Secondary: true, Logger: servetest.Quiet,
	})
	require.NoError(t, err)
	defer operator.Close()
	awaitIdle(t, nodes)
	dead := deadJobs(t, operator)
	require.NotEmpty(t, dead)
	require.Empty(t, slices.DeleteFunc(p.undone(total), func(n int) bool { return dead[n] != nil }), "jobs were lost")

	for i := range workers {
		workers[i].kill()
		start(i, true)
	}
	for _, job := range dead {
		require.NoError(t, operator.Revive(t.Context(), job))
	}
	servetest.Eventually(t, "the revived jobs are done", func() bool { return len(p.undone(total)) == 0 })
	awaitIdle(t, nodes)
	assert.Empty(t, deadJobs(t, operator))

	for _, w := range workers {
		w.kill()
	}
	assert.Greater(t, inJobs, workerKills/2, "kills that have interrupted a job")
	repeated := slices.DeleteFunc(slices.Collect(maps.Values(p.done)), func(times int) bool { return times == 1 })
	t.Logf("%d jobs; %d kills in Go and %d in Node.js, of which %d interrupted %d runs; %d jobs revived; %d done more than once",
		total, kills[0], kills[1], inJobs, p.interrupted, len(dead), len(repeated))
}

// sumOf adds up all series of a metric at all nodes.
func sumOf(nodes []*servetest.Process, metric string) (sum int) {
	for _, node := range nodes {
		for _, value := range captures(`(?m)^`+metric+`(?:\{.*\})? (\d+)$`, node.Scrape("/metrics")) {
			n, _ := strconv.Atoi(value)
			sum += n
		}
	}
	return sum
}

// awaitIdle waits until the relay has had no live job for a second. A single reading is not enough, because a job is
// briefly in none of the metric's states.
func awaitIdle(t *testing.T, nodes []*servetest.Process) {
	since := time.Now()
	servetest.Eventually(t, "no job is left", func() bool {
		if sumOf(nodes, "sotto_pool_jobs") > 0 {
			since = time.Now()
		}
		return time.Since(since) > time.Second
	})
}

// deadJobs returns the dead jobs by their numbers.
func deadJobs(t *testing.T, c *client.Client) map[int]*client.Letter {
	dead := make(map[int]*client.Letter)
	for l, err := range c.DeadLetters(t.Context()) {
		require.NoError(t, err)
		require.ErrorIs(t, l.Cause, client.ErrAttempts)
		var job poolJob
		require.NoError(t, l.JSON(&job))
		dead[job.Number] = l
	}
	return dead
}

// A killedPool collects what its workers print.
type killedPool struct {
	t           *testing.T
	id          *crypto.Identity
	interrupted int          // the number of interrupted runs
	ended       atomic.Int64 // the number of ended runs

	mu   sync.Mutex
	done map[int]int // how often each job was done
}

// produce sends jobs until stop is called. stop returns the number of jobs sent.
func (p *killedPool) produce(node *servetest.Process, random *rand.Rand) (stop func() int) {
	const backlog = 200
	producer := servetest.Connect(p.t, testenv.Identity(p.t), ws.Dialer(node.URL(), nil))
	ctx, cancel := context.WithCancel(p.t.Context())
	var sending sync.WaitGroup
	sent, runs := 0, int64(0)
	sending.Go(func() {
		for ctx.Err() == nil {
			if runs-p.ended.Load() > backlog {
				retry.Sleep(ctx, 5*time.Millisecond)
				continue
			}
			job := poolJob{Number: sent, Milliseconds: random.IntN(100)}
			if random.IntN(100) == 0 {
				job.Failures = 1 + random.IntN(workerAttempts)
			}
			_, err := producer.Send(context.WithoutCancel(ctx), p.id.Public(), client.JSON(job))
			if !assert.NoError(p.t, err) {
				return
			}
			sent++
			runs += int64(min(job.Failures+1, workerAttempts))
		}
	})
	stop = func() int {
		cancel()
		sending.Wait()
		return sent
	}
	p.t.Cleanup(func() {
		_ = producer.Close()
		stop()
	})
	return stop
}

func (p *killedPool) undone(total int) (numbers []int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for n := range total {
		if p.done[n] == 0 {
			numbers = append(numbers, n)
		}
	}
	return numbers
}

type workerProcess struct {
	begun atomic.Int64

	// kill returns after the last line of output, with the number of jobs that were running.
	kill func() int
}

func (p *killedPool) start(program []string, settings workerSettings) *workerProcess {
	settings.Identity = crypto.FormatIdentity(p.id)
	description, err := json.Marshal(settings)
	require.NoError(p.t, err)
	cmd := exec.Command(program[0], program[1:]...)
	cmd.Env = append(os.Environ(), workerEnv+"="+string(description))
	var log strings.Builder
	cmd.Stderr = &log
	_, err = cmd.StdinPipe() // ends the worker if this process dies
	require.NoError(p.t, err)
	out, err := cmd.StdoutPipe()
	require.NoError(p.t, err)
	require.NoError(p.t, cmd.Start())

	w, ended := new(workerProcess), 0
	var reading sync.WaitGroup
	reading.Go(func() {
		for lines := bufio.NewScanner(out); lines.Scan(); {
			var event string
			var number int
			_, err := fmt.Sscan(lines.Text(), &event, &number)
			assert.NoError(p.t, err, lines.Text())
			if event == "begun" {
				w.begun.Add(1)
				continue
			}
			ended++
			p.recordEnd(number, event == "done")
		}
		_ = cmd.Wait()
		assert.Equal(p.t, syscall.SIGKILL, cmd.ProcessState.Sys().(syscall.WaitStatus).Signal(), "%v has ended: %s", program, &log)
	})
	w.kill = sync.OnceValue(func() int {
		_ = cmd.Process.Kill()
		reading.Wait()
		running := int(w.begun.Load()) - ended
		p.interrupted += running
		return running
	})
	p.t.Cleanup(func() { w.kill() })
	return w
}

func (p *killedPool) recordEnd(job int, isDone bool) {
	p.ended.Add(1)
	p.mu.Lock()
	defer p.mu.Unlock()
	if isDone {
		p.done[job]++
	}
}
