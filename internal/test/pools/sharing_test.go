package pools

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/brepstore"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/brepconn"
	"github.com/sotto-relay/sotto/relay/dialect/brep"
	"github.com/sotto-relay/sotto/transport"
)

func TestWorkersShareOneSendersJobs(t *testing.T) {
	inBoth(t, func(w *world) {
		for range 4 {
			w.worker(take(time.Minute), client.Concurrently(2))
		}
		w.send(w.producer(), numbered("job", 24)...)
		var all []string
		for range 3 {
			runs := w.ran()
			assert.Len(w, runs, 8)
			all = append(all, runs...)
			time.Sleep(time.Minute)
		}
		slices.Sort(all)
		assert.Len(w, slices.Compact(all), 24)
		assert.Zero(w, w.stored(relay.RealmBrep))
		assert.Empty(w, w.ran())
	})
}

func TestSendersTakeTurns(t *testing.T) {
	inBoth(t, func(w *world) {
		w.worker(take(time.Second))
		w.send(w.producer(), numbered("bulk", 50)...)
		w.send(w.producer(), "urgent")
		time.Sleep(2 * time.Second)
		assert.Contains(w, w.ran(), "urgent/1")
	})
}

func TestShutdownFinishesRunningJobsAndLeavesTheRest(t *testing.T) {
	inBoth(t, func(w *world) {
		old := w.worker(take(time.Minute), client.MayRepeat(10))
		w.send(w.producer(), "a", "b", "c")
		require.Equal(w, []string{"a/1"}, w.ran())
		w.worker(succeed)
		stopped := make(chan error)
		go func() { stopped <- old.Shutdown(w.Context()) }()
		assert.ElementsMatch(w, []string{"b/1", "c/1"}, w.ran(), "while the first is running")
		require.NoError(w, <-stopped)
		assert.Zero(w, w.stored(relay.RealmBrep))
		assert.Empty(w, w.ran())
	})
}

func TestOnlyRunningHandlersGetJobs(t *testing.T) {
	inBoth(t, func(w *world) {
		idle := w.connect(client.Config{Identity: w.pool, Pool: true})
		w.send(w.producer(), "a", "b", "c")
		for job, err := range idle.Messages(w.Context()) {
			require.NoError(w, err)
			assert.Equal(w, "a", job.Text())
			break
		}
		ctx, cancel := context.WithCancel(w.Context())
		go func() { _ = idle.Handle(ctx, hang, client.MayRepeat(5)) }()
		synctest.Wait()
		cancel()
		w.worker(succeed)
		assert.ElementsMatch(w, []string{"b/1", "c/1"}, w.ran())
	})
}

func TestJobOutlastsAChangeOfTheRole(t *testing.T) {
	inBoth(t, func(w *world) {
		first := w.worker(take(time.Minute))
		w.send(w.producer(), "a")
		require.NoError(w, w.worker(succeed).ClaimPrimary(w.Context()))
		time.Sleep(time.Minute)
		assert.False(w, first.IsPrimary())
		assert.Equal(w, []string{"a/1"}, w.ran())
		assert.Zero(w, w.stored(relay.RealmBrep))
	})
}

func TestWorkersWaitForAnOrdinarySessionAndThenKeepItOut(t *testing.T) {
	inBoth(t, func(w *world) {
		ordinary := w.connect(client.Config{Identity: w.pool})
		w.worker(succeed)
		w.worker(succeed)
		w.send(w.producer(), "a")
		assert.Empty(w, w.ran())
		assert.Equal(w, 2, strings.Count(w.logged(), "gets no jobs until"))

		require.NoError(w, ordinary.Close())
		assert.Equal(w, []string{"a/1"}, w.ran())
		_, err := w.tryToConnect(client.Config{Identity: w.pool})
		var refusal *brepconn.RelayError
		require.ErrorAs(w, err, &refusal)
		assert.Equal(w, frame.CodeDenied, refusal.Code)
		assert.ErrorContains(w, err, "pool of workers")
	})
}

func TestWorkerTakesOverFromASpare(t *testing.T) {
	inBoth(t, func(w *world) {
		spare := w.connect(client.Config{Identity: w.pool, SharedIdentity: true})
		w.send(w.producer(), "a")
		w.worker(succeed)
		time.Sleep(3 * time.Second)
		assert.Equal(w, []string{"a/1"}, w.ran())
		assert.Error(w, spare.ClaimPrimary(w.Context()))
	})
}

func TestEphemeralLettersAndFilesAreRefused(t *testing.T) {
	inBoth(t, func(w *world) {
		w.worker(succeed)
		w.worker(succeed)
		for range 2 { // at each node
			p := w.producer()
			_, err := p.Send(w.Context(), w.pool.Public(), client.Text("now"), client.Ephemeral())
			var refused *client.RefusedError
			require.ErrorAs(w, err, &refused)
			assert.Equal(w, frame.CodeNotHere, refused.Code)
			err = p.SendFile(w.Context(), w.pool.Public(), client.FileSource{Name: "report.txt", Content: strings.NewReader("text"), Size: 4})
			assert.ErrorIs(w, err, client.ErrFileRefused)
		}
		assert.Empty(w, w.ran())
		assert.Zero(w, w.stored(relay.RealmBrep))
	})
}

func TestNoFileIsLeftForAnAbsentPool(t *testing.T) {
	atOneRelay(t, func(w *world) {
		require.NoError(w, w.worker(succeed).Close())
		p, result := w.producer(), make(chan error)
		go func() {
			file := client.FileSource{Name: "report.txt", Content: strings.NewReader("text"), Size: 4}
			_, err := p.SendOrStoreFile(w.Context(), w.pool.Public(), file)
			result <- err
		}()
		time.Sleep(30 * time.Second)
		w.worker(succeed)
		assert.ErrorIs(w, <-result, client.ErrFileRefused)

		card, err := brepstore.LoadCard(w.Context(), w.server().State, w.pool.Public())
		require.NoError(w, err)
		assert.NotNil(w, card.Card)
		assert.False(w, card.StoredFiles)
	})
}

func TestRequestsToJoinAGroupHoldUpNoJob(t *testing.T) {
	atOneRelay(t, func(w *world) {
		maker := w.connect(client.Config{Identity: w.pool, SharedIdentity: true})
		group, err := maker.NewGroup(w.Context())
		require.NoError(w, err)
		link, err := group.NewLink(w.Context(), client.LinkOptions{})
		require.NoError(w, err)
		require.NoError(w, maker.Erase(w.Context())) // so that a worker looks for the link in vain
		require.NoError(w, maker.Close())
		for range 5 {
			_, err := w.producer().JoinGroup(w.Context(), link, "stranger")
			require.NoError(w, err)
		}
		p := w.producer()
		w.worker(succeed)
		began := time.Now()
		require.NoError(w, w.await(p, "job"))
		assert.Zero(w, time.Since(began))
		time.Sleep(30 * time.Second)
		assert.Equal(w, 5, w.stored(relay.RealmDead))
	})
}

func TestEachWorkerHearsThatItsLetterWasDiscarded(t *testing.T) {
	inBoth(t, func(w *world) {
		workers := []*peer{w.worker(succeed), w.worker(succeed), w.worker(succeed)}
		other := w.producer()
		go func() {
			_ = other.Handle(w.Context(), func(context.Context, *client.Letter) error { return client.ErrDiscarded })
		}()
		for _, k := range workers {
			_, err := k.Send(w.Context(), other.Key(), client.Text("result"), client.Until(client.Read))
			assert.ErrorIs(w, err, client.ErrDiscarded)
		}
		assert.Zero(w, w.stored(relay.RealmBrep), "the notices are deleted")
		assert.Zero(w, w.stored(relay.RealmDead))
		assert.Empty(w, w.ran())
	})
}

func TestRelayWithoutPools(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := new(relay.Server)
		defer server.Close()
		dialect := brep.Dialect{Identity: testenv.NumberedIdentity(200)}
		dial := func(context.Context) (transport.Conn, error) { return server.Dial(dialect), nil }
		config := &client.Config{Identity: testenv.NumberedIdentity(1), Dial: dial, Pool: true, Logger: slog.New(slog.DiscardHandler)}
		_, err := client.New(t.Context(), config)
		assert.ErrorContains(t, err, "the relay has no pools")
	})
}

func TestCostDoesNotDependOnWhatWaits(t *testing.T) {
	cost := func(postponed int) (calls int64) {
		atOneRelay(t, func(w *world) {
			w.worker(func(_ context.Context, job *client.Letter) error {
				if job.Text() != "measured" {
					return client.RetryAfter(24 * time.Hour)
				}
				return nil
			})
			p := w.producer()
			w.send(p, numbered("job", postponed)...)
			require.Len(w, w.ran(), postponed)
			w.calls.count.Store(0)
			time.Sleep(50 * time.Minute)
			assert.Zero(w, w.calls.count.Load(), "while the pool is idle")
			require.NoError(w, w.await(p, "measured"))
			synctest.Wait()
			calls = w.calls.count.Load()
		})
		return calls
	}
	assert.Equal(t, cost(2), cost(200))
}
