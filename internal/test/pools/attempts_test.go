package pools

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client"
)

func TestAttemptsBackOffAcrossWorkersAndRestarts(t *testing.T) {
	inBoth(t, func(w *world) {
		k := w.worker(fail)
		w.send(w.producer(), "a")
		require.Equal(w, []string{"a/1"}, w.ran())
		for i, seconds := range []time.Duration{1, 4, 16, 64, 256, 1024, 3600, 3600, 3600} {
			due := time.Now().Add(seconds * time.Second)
			require.NoError(w, k.Close())
			if i == 4 {
				w.restart()
			}
			k = w.worker(func(context.Context, *client.Letter) error { panic("a bug") })
			time.Sleep(time.Until(due) - 2*time.Millisecond)
			require.Empty(w, w.ran())
			time.Sleep(2 * time.Millisecond)
			require.Equal(w, []string{"a/" + numbered("", 11)[i+2]}, w.ran())
		}
		time.Sleep(2 * time.Hour)
		assert.Empty(w, w.ran())
		assert.Equal(w, 1, w.stored(relay.RealmDead))
		assert.Zero(w, w.items("pool-jobs"))
		assert.Contains(w, w.logged(), "out of stock")
		assert.Contains(w, w.logged(), "panic: a bug")
	})
}

func TestRetryAfterCountsAndErrLaterDoesNot(t *testing.T) {
	inBoth(t, func(w *world) {
		results := []error{client.ErrLater, client.RetryAfter(time.Hour), nil}
		w.worker(only("a", func(context.Context, *client.Letter) (err error) {
			err, results = results[0], results[1:]
			return err
		}))
		w.send(w.producer(), "a", "b")
		assert.Equal(w, []string{"a/1", "b/1"}, w.ran())
		time.Sleep(time.Minute)
		assert.Equal(w, []string{"a/1"}, w.ran())
		time.Sleep(time.Hour)
		assert.Equal(w, []string{"a/2"}, w.ran())
		assert.Zero(w, w.items("pool-jobs"))
	})
}

func TestJobThatKillsItsWorkersDiesAlone(t *testing.T) {
	inBoth(t, func(w *world) {
		k := w.worker(hang, client.Concurrently(4))
		p := w.producer()
		result := make(chan error, 1)
		go func() { result <- w.await(p, "poison") }()
		require.Equal(w, []string{"poison/1"}, w.ran())
		w.send(p, "innocent")
		require.Equal(w, []string{"innocent/1"}, w.ran())
		k.kill()
		k = w.worker(hang, client.Concurrently(4))
		require.ElementsMatch(w, []string{"poison/1", "innocent/1"}, w.ran())
		k.kill()

		var runs []string
		for range 3 {
			k = w.worker(only("poison", hang), client.Concurrently(4), client.MaxAttempts(2))
			time.Sleep(time.Minute)
			runs = append(runs, w.ran()...)
			k.kill()
		}
		assert.ElementsMatch(w, []string{"poison/1", "poison/2", "innocent/1"}, runs)
		assert.ErrorIs(w, <-result, client.ErrDiscarded)
		assert.Equal(w, 1, w.stored(relay.RealmDead))
		assert.Zero(w, w.stored(relay.RealmBrep))
	})
}

func TestJobThatKillsItsWorkersPausesForAtMostAMinute(t *testing.T) {
	atOneRelay(t, func(w *world) {
		w.send(w.producer(), "poison")
		for range 13 {
			k := w.worker(hang)
			time.Sleep(time.Minute + time.Second)
			k.kill()
		}
		assert.Len(w, w.ran(), 12)
		assert.Equal(w, 1, w.stored(relay.RealmDead))
	})
}

func TestBusyWorkerMakesRoomForAJobThatRunsAlone(t *testing.T) {
	inBoth(t, func(w *world) {
		k := w.worker(hang)
		p := w.producer()
		w.send(p, "suspect")
		require.Len(w, w.ran(), 1)
		k.kill()
		k = w.worker(hang)
		w.worker(func(ctx context.Context, job *client.Letter) error {
			return take(time.Duration(len(job.Data))*time.Second)(ctx, job)
		}, client.Concurrently(2))
		w.send(p, "a", "bbb")
		w.send(p, numbered("more", 10)...)
		w.ran()
		k.kill()
		time.Sleep(9 * time.Second)
		assert.Equal(w, []string{"suspect/1"}, w.ran())
		time.Sleep(time.Second)
		assert.Len(w, w.ran(), 2)
	})
}

func TestCloseAndRestartsNeverCount(t *testing.T) {
	inBoth(t, func(w *world) {
		k := w.worker(hang, client.MaxAttempts(1))
		w.send(w.producer(), "a")
		for range 4 {
			require.Equal(w, []string{"a/1"}, w.ran())
			require.NoError(w, k.Close())
			k = w.worker(hang, client.MaxAttempts(1))
		}
		for range 4 {
			w.ran()
			w.restart()
			time.Sleep(time.Minute)
			require.Contains(w, w.ran(), "a/1")
		}
		require.NoError(w, k.Close())
		assert.Zero(w, w.items("pool-jobs"))
	})
}

func TestJobThatKillsTheRelayToo(t *testing.T) {
	inBoth(t, func(w *world) {
		embedded := make([]*peer, len(w.nodes))
		for i := range embedded {
			embedded[i] = w.worker(hang, client.MaxAttempts(2))
		}
		w.send(w.producer(), "poison")
		var runs []string
		for range 8 {
			runs = append(runs, w.ran()...)
			for i, k := range embedded {
				if w.stats(i).Running == 0 {
					continue
				}
				k.isDead.Store(true)
				w.crash(i)
				k.kill()
				w.clients = i
				embedded[i] = w.worker(hang, client.MaxAttempts(2))
				break
			}
			time.Sleep(2 * time.Minute)
		}
		// A node that started before the job was stored does not record the first crash, so the job runs once more
		// for each such node.
		assert.Contains(w, []int{4 + 1, 4 + len(w.nodes)}, len(runs), runs)
		assert.Equal(w, "poison/2", runs[len(runs)-1])
		assert.Equal(w, 1, w.stored(relay.RealmDead))
	})
}

func TestJobsOfAFailedNodeGoToAnother(t *testing.T) {
	inCluster(t, func(w *world) {
		doomed := w.worker(hang)
		w.send(w.connect(client.Config{Identity: w.pool, Secondary: true}), "a")
		require.Equal(w, []string{"a/1"}, w.ran())
		w.clients = 1
		w.worker(hang)
		require.Empty(w, w.ran())
		doomed.isDead.Store(true)
		w.members[0].Disconnect()
		assert.Equal(w, []string{"a/1"}, w.ran())
		time.Sleep(time.Minute)
		w.members[0].Reconnect()
		time.Sleep(time.Minute)
		assert.Empty(w, w.ran())
	})
}

func TestJobThatEndsWhileItsWorkerIsOfflineRunsOnce(t *testing.T) {
	inBoth(t, func(w *world) {
		k := w.worker(func(context.Context, *client.Letter) error {
			time.Sleep(10 * time.Second)
			return nil
		})
		w.send(w.producer(), "a")
		require.Equal(w, []string{"a/1"}, w.ran())
		k.link.Cut()
		time.Sleep(time.Minute)
		assert.Empty(w, w.ran())
		assert.Zero(w, w.stored(relay.RealmBrep))
	})
}

func TestRepeatGetsTheFirstResultFromAnyWorker(t *testing.T) {
	inBoth(t, func(w *world) {
		handle := only("bad", func(context.Context, *client.Letter) error { return client.ErrDiscarded })
		for round := range 2 {
			k := w.worker(handle)
			p := w.connect(client.Config{Identity: w.sender})
			assert.NoError(w, w.await(p, "good", client.IdempotencyKey("1")))
			assert.ErrorIs(w, w.await(p, "bad", client.IdempotencyKey("2")), client.ErrDiscarded)
			assert.Len(w, w.ran(), 2-2*round)
			assert.Zero(w, w.stored(relay.RealmBrep))
			require.NoError(w, k.Close())
			require.NoError(w, p.Close())
			w.restart()
		}
		stats := w.server().Stats()
		assert.Zero(w, stats.Held, "finished jobs are no messages")
	})
}

func TestRetryEndsAtTheDeadline(t *testing.T) {
	inBoth(t, func(w *world) {
		w.worker(func(context.Context, *client.Letter) error { return client.RetryAfter(time.Hour) })
		began := time.Now()
		assert.ErrorIs(w, w.await(w.producer(), "a", client.Deadline(began.Add(10*time.Second))), client.ErrDeadline)
		assert.Less(w, time.Since(began), 11*time.Second)
		assert.Equal(w, []string{"a/1"}, w.ran())
	})
}

func TestFailingStoreLosesNoResult(t *testing.T) {
	atOneRelay(t, func(w *world) {
		w.worker(take(time.Second))
		p := w.producer()
		result := make(chan error, 1)
		go func() { result <- w.await(p, "a") }()
		w.ran()
		w.send(p, "b")
		w.calls.failing.Store(true)
		time.Sleep(time.Minute)
		w.calls.failing.Store(false)
		require.NoError(w, <-result)
		time.Sleep(time.Minute)
		assert.Equal(w, []string{"b/1"}, w.ran())
		assert.Equal(w, 2, w.stored(relay.RealmFinished))
	})
}

func TestJobRunsIfItsFailedPutHasTakenEffect(t *testing.T) {
	atOneRelay(t, func(w *world) {
		w.worker(succeed)
		p := w.producer()
		w.calls.misreporting.Store(true)
		ctx, cancel := context.WithTimeout(w.Context(), time.Second)
		defer cancel()
		_, err := p.Send(ctx, w.pool.Public(), client.Text("a"))
		require.Error(w, err)
		w.calls.misreporting.Store(false)
		time.Sleep(time.Minute)
		assert.Equal(w, []string{"a/1"}, w.ran())
	})
}

func TestCountOutlastsAFailingStoreAndItsWorker(t *testing.T) {
	atOneRelay(t, func(w *world) {
		k := w.worker(func(context.Context, *client.Letter) error {
			time.Sleep(time.Second)
			w.calls.failing.Store(true)
			return client.RetryAfter(time.Hour)
		})
		w.send(w.producer(), "a")
		time.Sleep(5 * time.Second)
		w.calls.failing.Store(false)
		require.NoError(w, k.Close())

		w.worker(succeed)
		time.Sleep(59 * time.Minute)
		assert.Equal(w, []string{"a/1"}, w.ran())
		time.Sleep(time.Minute)
		assert.Equal(w, []string{"a/2"}, w.ran())
	})
}

func TestCountsOfExpiredJobsAreSwept(t *testing.T) {
	inBoth(t, func(w *world) {
		k := w.worker(fail)
		p := w.producer()
		w.send(p, "lasting")
		_, err := p.Send(w.Context(), w.pool.Public(), client.Text("brief"), client.Deadline(time.Now().Add(time.Minute)))
		require.NoError(w, err)
		require.Equal(w, 2, w.items("pool-jobs"))
		require.NoError(w, k.Close())
		time.Sleep(61 * time.Minute)
		assert.Equal(w, 1, w.items("pool-jobs"))
	})
}

func TestMaxAttemptsIsChecked(t *testing.T) {
	atOneRelay(t, func(w *world) {
		assert.ErrorContains(w, w.producer().Handle(w.Context(), succeed, client.MaxAttempts(3)), "requires Config.Pool")
		assert.ErrorContains(w, w.worker(succeed).Handle(w.Context(), succeed, client.MaxAttempts(0)), "at least 1")
	})
}
