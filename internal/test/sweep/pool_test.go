//go:build long || medium

package sweep

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/relay/client"
)

// usePool has Alice send three jobs to a pool. One is done and then sent again. The other two become dead, and one of
// them is revived.
func (s *scenario) usePool() {
	var mu sync.Mutex
	attempts := make(map[string][]int)
	hasRun := func(text string, want ...int) bool {
		mu.Lock()
		defer mu.Unlock()
		return slices.Equal(attempts[text], want)
	}
	handle := func(_ context.Context, job *client.Letter) error {
		mu.Lock()
		defer mu.Unlock()
		attempts[job.Text()] = append(attempts[job.Text()], job.Attempt)
		if job.Text() == "done" || len(attempts[job.Text()]) > 2 {
			return nil
		}
		return client.RetryAfter(10 * time.Millisecond)
	}
	worker := s.newPerson("worker")
	worker.isWorker = true
	worker.start()
	defer worker.stop()
	worker.readers.Go(func() {
		err := worker.Handle(worker.running, handle, client.MaxAttempts(2))
		s.check(worker.running.Err() != nil, "the worker's handler has ended: %v", err)
	})

	submit := func(text string, want error) {
		err := s.try(func(ctx context.Context) error {
			_, err := s.alice.Send(ctx, worker.key(), client.Text(text), client.IdempotencyKey(text), client.Until(client.Read))
			return err
		})
		s.check(errors.Is(err, want), "the job %q got error %v", text, err)
	}
	submit("done", nil)
	submit("done", nil)
	submit("revived", client.ErrDiscarded)
	submit("deleted", client.ErrDiscarded)
	s.await("two jobs are dead", func() bool { return len(s.deadLetters(worker)) == 2 })
	for _, dead := range s.deadLetters(worker) {
		s.check(dead.From == s.alice.key(), "the dead job %q has another sender", dead.Text())
		s.do("revive or delete a dead job", func(ctx context.Context) error {
			change := worker.DeleteDead
			if dead.Text() == "revived" {
				change = worker.Revive
			}
			if err := change(ctx, dead); !isRefusal(err, frame.CodeNotFound) { // a call that has failed may have taken effect
				return err
			}
			return nil
		})
	}
	s.await("the revived job has run", func() bool { return hasRun("revived", 1, 2, 1) })
	s.check(hasRun("done", 1) && hasRun("deleted", 1, 2), "the jobs had the attempts %v", attempts)
	s.check(len(s.deadLetters(worker)) == 0, "a job is still dead")
}

func (s *scenario) deadLetters(worker *person) []*client.Letter {
	return get(s.world, "list the dead jobs", func(ctx context.Context) (all []*client.Letter, _ error) {
		for dead, err := range worker.DeadLetters(ctx) {
			if err != nil {
				return nil, err
			}
			all = append(all, dead)
		}
		return all, nil
	})
}
