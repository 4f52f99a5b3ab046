//go:build long && unix

package main

import (
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// stoppableJob waits until its descriptor 3 is closed, and fails if it is stopped first.
const stoppableJob = `trap 'echo stopped; exit 1' TERM; (echo started; read -r line <&3; echo finished) & wait $!`

// terminate interrupts a worker, and returns when another worker has done a new job.
func (q *jobQueue) terminate(s *service) (other *running) {
	require.NoError(q.t, s.Process.Signal(syscall.SIGTERM))
	other = startIn(q.t, q.env, "recv", "--pool", "--exec", "cat")
	succeeds(q.t, q.env, "send", q.address, "-m", "next", "--until", "read")
	return other
}

func TestWorkerFinishesItsJobAfterASignal(t *testing.T) {
	t.Parallel()
	q := newJobQueue(t)
	s := q.start(stoppableJob, "--pool")
	other := q.terminate(s)
	assert.Equal(t, "finished\n", s.rest())
	require.NoError(t, s.Wait())
	succeeds(t, q.env, "send", q.address, "-m", "last", "--until", "read")
	assert.Equal(t, "next1 last1 ", attemptsIn(other.out.String()))
}

func TestWorkerReturnsItsJobAfterTwoSignals(t *testing.T) {
	t.Parallel()
	q := newJobQueue(t)
	s := q.start(stoppableJob, "--pool", "--max-attempts=1")
	other := q.terminate(s)
	require.NoError(t, s.Process.Signal(syscall.SIGTERM))
	s.prints("stopped")
	require.NoError(t, s.Wait())
	other.wants(&other.out, `"job".*\n`)
	assert.Equal(t, "next1 job1 ", attemptsIn(other.out.String()))
}

func TestWorkerStopsItsJobWithoutAConnection(t *testing.T) {
	t.Parallel()
	for _, isTerminating := range []bool{false, true} {
		q := newJobQueue(t)
		s := q.start(stoppableJob, "--pool")
		if isTerminating {
			q.terminate(s)
		}
		q.relay.end()
		s.prints("stopped")
		_ = s.Process.Kill() // it may have exited
	}
}
