//go:build long || medium

package chaos

import (
	"bufio"
	"encoding/json"
	"math"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
)

func TestJobsSurviveKills(t *testing.T) {
	testenv.Long(t)
	for name, durable := range map[string]bool{"default": false, "durable": true} {
		t.Run(name, func(t *testing.T) {
			relay := newVictim(t)
			survive(t, jobProgram{URL: "ws://" + relay.ws, Durable: durable}, func() {
				relay.kill()
				relay.start()
			})
		})
	}
}

// survive kills the processes of a producer, a worker and their relay, with -long 200 times each.
func survive(t *testing.T, settings jobProgram, restartRelay func()) {
	rounds := 200
	if testenv.Quick() {
		rounds = 5
	}
	random := testenv.Rand(t)
	q := &jobQueue{t: t, settings: settings, producerDir: t.TempDir(), workerDir: t.TempDir()}
	q.startWorker()
	q.startProducer(0, math.MaxInt)
	restarts := []func(){
		restartRelay,
		func() {
			q.killWorker()
			q.startWorker()
		},
		func() {
			q.killProducer()
			forgotten := jobBatch * random.IntN(3) // as if its own record of its progress were behind
			q.startProducer(max(0, q.accepted-forgotten), math.MaxInt)
		},
	}
	for range rounds {
		for i, which := range random.Perm(len(restarts)) {
			if i == 0 || random.IntN(2) == 0 { // otherwise the previous victim is still recovering
				q.awaitDone(int(q.done.Load()) + 1)
			}
			time.Sleep(testenv.RandDuration(random, 30*time.Millisecond))
			restarts[which]()
		}
	}

	q.killProducer()
	total := q.accepted + 10*jobBatch
	q.startProducer(q.accepted, total)
	q.awaitDone(total)
	q.killProducer()
	q.killWorker()
	assert.LessOrEqual(t, slices.Max(q.repeats), maxRepeats, "jobs that were repeated because of one death")
	t.Logf("%d jobs and %d kills; at most %d repeats for one death", total, rounds*len(restarts), slices.Max(q.repeats))
}

// A jobQueue runs the programs, and checks what they print.
type jobQueue struct {
	t                        *testing.T
	settings                 jobProgram // that both programs share
	producerDir, workerDir   string
	killProducer, killWorker func()
	done                     atomic.Int64 // the length of doneIn

	// While a program runs, these belong to the reader of its output.
	accepted int   // jobs that the producer's client has taken
	doneIn   []int // for each job, the life of the worker that has last done it
	repeats  []int // for each life of the worker, how many of its jobs were done again
}

func (q *jobQueue) startProducer(first, end int) {
	program := jobProgram{Dir: q.producerDir, First: first, End: end}
	q.killProducer = q.start(program, func(next int) { q.accepted = max(q.accepted, next) })
}

func (q *jobQueue) startWorker() {
	q.repeats = append(q.repeats, 0)
	q.killWorker = q.start(jobProgram{Dir: q.workerDir, IsWorker: true}, q.record)
}

// record charges a repeat to the life that has forgotten the job, since the producer may send it again several lives later.
func (q *jobQueue) record(job int) {
	life := len(q.repeats) - 1
	switch {
	case q.t.Failed():
	case job > len(q.doneIn):
		q.t.Errorf("job %d has arrived before job %d", job, len(q.doneIn))
	case job == len(q.doneIn):
		q.doneIn = append(q.doneIn, life)
		q.done.Add(1)
	case q.doneIn[job] == life:
		q.t.Errorf("job %d was repeated without a death of the worker", job)
	default:
		q.repeats[q.doneIn[job]]++
		q.doneIn[job] = life
	}
}

func (q *jobQueue) awaitDone(jobs int) {
	isOver := func() bool { return int(q.done.Load()) >= jobs || q.t.Failed() }
	require.Eventually(q.t, isOver, 2*time.Minute, time.Millisecond, "waiting for job %d", jobs-1)
	if q.t.Failed() {
		q.t.FailNow()
	}
}

// start runs a program, and passes on the numbers that it prints. kill returns after the last of them.
func (q *jobQueue) start(program jobProgram, printed func(int)) (kill func()) {
	program.URL = q.settings.URL
	program.Durable = q.settings.Durable
	description, err := json.Marshal(program)
	require.NoError(q.t, err)
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), jobsEnv+"="+string(description))
	var complaints strings.Builder
	cmd.Stderr = &complaints
	_, err = cmd.StdinPipe() // ends the program if this process dies
	require.NoError(q.t, err)
	out, err := cmd.StdoutPipe()
	require.NoError(q.t, err)
	require.NoError(q.t, cmd.Start())

	var reader sync.WaitGroup
	reader.Go(func() {
		for lines := bufio.NewScanner(out); lines.Scan(); {
			n, err := strconv.Atoi(lines.Text())
			assert.NoError(q.t, err)
			printed(n)
		}
		_ = cmd.Wait()
		assert.Empty(q.t, complaints.String(), "%+v", program)
	})
	kill = func() {
		_ = cmd.Process.Kill()
		reader.Wait()
	}
	q.t.Cleanup(kill)
	return kill
}
