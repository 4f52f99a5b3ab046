package pools

import (
	"bytes"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client"
)

func TestDeadJobIsRevivedOrDeleted(t *testing.T) {
	inBoth(t, func(w *world) {
		w.limits.InboxPerSender = 1
		w.restart()
		k := w.worker(fail, client.MaxAttempts(2))
		p, sent := w.producer(), time.Now()
		assert.ErrorIs(w, w.await(p, "a"), client.ErrDiscarded)
		w.ran()
		assert.ErrorIs(w, w.await(p, "b"), client.ErrDiscarded, "the first takes none of the quota")
		require.NoError(w, k.Close())
		w.restart()
		w.ran()

		w.worker(succeed)
		operator := w.operator()
		dead := w.deadLetters(operator)
		require.Len(w, dead, 2)
		assert.Equal(w, "a", dead[0].Text())
		assert.Equal(w, p.Key(), dead[0].From)
		assert.Equal(w, client.ProtectionSealed, dead[0].Protection)
		assert.WithinDuration(w, sent, dead[0].Time, time.Millisecond)
		assert.Equal(w, client.ErrAttempts, dead[0].Cause)

		require.NoError(w, operator.Revive(w.Context(), dead[0]))
		require.NoError(w, operator.DeleteDead(w.Context(), dead[1]))
		assert.Equal(w, []string{"a/1"}, w.ran())
		assert.Empty(w, w.deadLetters(operator))
		var refusal *client.RefusedError
		require.ErrorAs(w, operator.Revive(w.Context(), dead[1]), &refusal)
		assert.Equal(w, frame.CodeNotFound, refusal.Code)
		assert.Error(w, operator.Revive(w.Context(), new(client.Letter)))
		assert.Zero(w, w.server().Stats().Held)
	})
}

func TestRepeatOfADeletedJobDoesNotRun(t *testing.T) {
	inBoth(t, func(w *world) {
		k := w.worker(fail, client.MaxAttempts(1))
		key := client.IdempotencyKey("1")
		first := w.connect(client.Config{Identity: w.sender})
		assert.ErrorIs(w, w.await(first, "a", key), client.ErrDiscarded)
		require.NoError(w, k.DeleteDead(w.Context(), w.deadLetters(k)[0]))
		require.NoError(w, first.Close())

		assert.ErrorIs(w, w.await(w.connect(client.Config{Identity: w.sender}), "a", key), client.ErrDiscarded)
		assert.Equal(w, []string{"a/1"}, w.ran())
	})
}

func TestRevivingLeavesARunningRepeatAlone(t *testing.T) {
	inBoth(t, func(w *world) {
		k := w.worker(fail, client.MaxAttempts(1))
		key := client.IdempotencyKey("1")
		first := w.connect(client.Config{Identity: w.sender})
		assert.ErrorIs(w, w.await(first, "a", key), client.ErrDiscarded)
		require.NoError(w, errors.Join(first.Close(), k.Close()))
		w.ran()
		time.Sleep(time.Second)

		k = w.worker(take(time.Minute))
		w.worker(take(time.Minute))
		_, err := w.connect(client.Config{Identity: w.sender}).Send(w.Context(), w.pool.Public(), client.Text("a"), key)
		require.NoError(w, err)
		require.NoError(w, k.Revive(w.Context(), w.deadLetters(k)[0]))
		assert.Empty(w, w.deadLetters(k))
		time.Sleep(time.Hour)
		assert.Equal(w, []string{"a/1"}, w.ran())
		assert.Zero(w, w.stored(relay.RealmBrep))
	})
}

func TestJobIsRevivedAfterItsDeletionHasFailed(t *testing.T) {
	atOneRelay(t, func(w *world) {
		k := w.worker(fail, client.MaxAttempts(1))
		assert.ErrorIs(w, w.await(w.producer(), "a"), client.ErrDiscarded)
		dead := w.deadLetters(k)[0]
		w.calls.failingDeletes.Store(true)
		require.Error(w, k.DeleteDead(w.Context(), dead))
		w.calls.failingDeletes.Store(false)
		require.NoError(w, k.Revive(w.Context(), dead))
		assert.Equal(w, []string{"a/1", "a/1"}, w.ran())
	})
}

func TestListingEndsAlthoughRevivedJobsDieAgain(t *testing.T) {
	atOneRelay(t, func(w *world) {
		w.send(w.producer(), numbered("job", 260)...)
		k := w.worker(fail, client.MaxAttempts(1))
		time.Sleep(time.Minute)
		listed := 0
		for dead, err := range k.DeadLetters(w.Context()) {
			require.NoError(w, err)
			require.Less(w, listed, 260)
			if listed++; listed <= 3 {
				require.NoError(w, k.Revive(w.Context(), dead))
				w.ran()
			}
		}
		assert.Equal(w, 260, listed)
	})
}

func TestLargeDeadJobsAreListedWhole(t *testing.T) {
	atOneRelay(t, func(w *world) {
		texts := []string{"small", string(bytes.Repeat([]byte("0123456"), 330_000)), "last"}
		w.send(w.producer(), texts...)
		k := w.worker(fail, client.MaxAttempts(1))
		time.Sleep(time.Minute)
		dead := w.deadLetters(k)
		require.Len(w, dead, len(texts))
		for i, l := range dead {
			assert.True(w, l.Text() == texts[i], "letter %d", i)
		}
	})
}

func TestJobsWaitForRoomAmongTheDead(t *testing.T) {
	inBoth(t, func(w *world) {
		w.limits.InboxMessages = 2
		w.restart()
		k := w.worker(fail, client.MaxAttempts(1))
		p := w.producer()
		for _, text := range []string{"a", "b", "c"} {
			assert.ErrorIs(w, w.await(p, text), client.ErrDiscarded)
		}
		w.ran()
		require.NoError(w, k.Close())
		w.worker(succeed)
		time.Sleep(3*time.Hour + time.Minute)
		assert.Empty(w, w.ran())
		assert.Equal(w, 1, w.stored(relay.RealmBrep))

		operator := w.operator()
		require.NoError(w, operator.DeleteDead(w.Context(), w.deadLetters(operator)[0]))
		assert.Zero(w, w.stored(relay.RealmBrep))
		assert.Equal(w, "c", w.deadLetters(operator)[1].Text())
	})
}

func TestNewWorkerRunsTheJobsOfAFormerSingleWorker(t *testing.T) {
	inBoth(t, func(w *world) {
		single := client.Config{Identity: w.pool, Store: inbox.NewMemoryState(nil)}
		require.NoError(w, w.connect(single).Close())
		producer := w.producer()
		w.send(producer, "before")
		single.Pool = true
		require.NoError(w, w.connect(single).Close())
		w.send(producer, "after", "bad")
		require.NoError(w, producer.Close())

		w.worker(only("bad", fail), client.MaxAttempts(1))
		time.Sleep(time.Second)
		assert.ElementsMatch(w, []string{"before/1", "after/1", "bad/1"}, w.ran())
		dead := w.deadLetters(w.operator())
		require.Len(w, dead, 1)
		assert.Equal(w, "bad", dead[0].Text())
	})
}

func TestWhatAWorkerCannotTakeIsBuried(t *testing.T) {
	inBoth(t, func(w *world) {
		former := client.Config{Identity: w.pool, Store: inbox.NewMemoryState(nil)}
		require.NoError(w, w.connect(former).Close())
		gone, online := w.producer(), w.producer()
		w.send(gone, "sealed to the former card")
		require.NoError(w, gone.Close())
		w.send(online, "resealed")
		_, err := online.Send(w.Context(), w.pool.Public(), client.Text("in the clear"), client.Clear())
		require.NoError(w, err)

		k := w.worker(succeed)
		time.Sleep(time.Second)
		assert.Equal(w, []string{"resealed/1"}, w.ran())
		var causes []error
		for _, dead := range w.deadLetters(k) {
			assert.Empty(w, dead.Data)
			causes = append(causes, dead.Cause)
		}
		assert.ElementsMatch(w, []error{client.ErrUnreadable, client.ErrNotSealed}, causes, "without the one that has run")
		require.NoError(w, k.Close())

		former.Pool = true
		k = w.connect(former)
		go func() { _ = k.Handle(w.Context(), w.recording(succeed)) }()
		for _, dead := range w.deadLetters(k) {
			require.NoError(w, k.Revive(w.Context(), dead))
		}
		assert.Equal(w, []string{"sealed to the former card/1"}, w.ran())
	})
}

func TestEraseCoversAllOfAPool(t *testing.T) {
	inBoth(t, func(w *world) {
		p := w.producer()
		w.send(p, "done", "dead")
		k := w.worker(only("dead", fail), client.MaxAttempts(1))
		w.ran()
		require.NoError(w, k.Close())
		k = w.worker(fail)
		w.send(p, "postponed")
		w.ran()
		require.NoError(w, k.Close())
		w.worker(hang)
		w.send(p, "running")
		require.Equal(w, []int{2, 1, 1}, []int{w.stored(relay.RealmBrep), w.stored(relay.RealmDead), w.stored(relay.RealmFinished)})

		require.NoError(w, w.operator().Erase(w.Context()))
		for _, realm := range []relay.Realm{relay.RealmBrep, relay.RealmDead, relay.RealmFinished} {
			assert.Zero(w, w.stored(realm), "realm %d", realm)
		}
		assert.Zero(w, w.items("pool-jobs"))
	})
}
