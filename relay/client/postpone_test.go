package client

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
)

func TestRetryHoldsOnlyItsSender(t *testing.T) {
	testenv.Medium(t)
	for _, workers := range []int{1, 4} {
		bubble(t, func(t *testing.T, r *rig) {
			const letters = 900
			a, bob := r.client(testenv.NumberedIdentity(1), nil), testenv.NumberedIdentity(2)
			for i := range letters {
				send(t, a, bob, fmt.Sprint(i), Clear())
			}
			send(t, r.client(testenv.NumberedIdentity(3), nil), bob, "other")
			require.NoError(t, a.Close())
			b := r.client(bob, nil)
			start := time.Now()
			handled := make(chan string, 2*letters)
			go b.Handle(t.Context(), func(_ context.Context, l *Letter) error {
				if l.Text() == "0" && l.Attempt < 3 {
					return fmt.Errorf("busy: %w", RetryAfter(time.Duration(l.Attempt)*time.Minute))
				}
				handled <- fmt.Sprint(l.Text(), " ", l.Attempt, " ", time.Since(start).Truncate(time.Minute))
				return nil
			}, Concurrently(workers))

			require.Equal(t, "other 1 0s", <-handled)
			require.Equal(t, letters, r.inboxLen(bob))
			r.stop() // a new connection changes nothing
			r.start()
			require.Equal(t, "0 3 3m0s", <-handled)
			for i := 1; i < letters; i++ {
				require.Equal(t, fmt.Sprint(i, " 1 3m0s"), <-handled)
			}
			time.Sleep(time.Minute)
			require.Zero(t, r.inboxLen(bob))
			require.Empty(t, handled)
		})
	}
}

func TestRetryEndsAtTheDeadline(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		a, bob := r.client(testenv.NumberedIdentity(1), nil), testenv.NumberedIdentity(2)
		attempts, _ := handleWith(t, r.client(bob, nil), RetryAfter(time.Hour))
		deadline := time.Now().Add(time.Minute)
		send(t, a, bob, "x", Deadline(deadline))
		send(t, a, bob, "next", Until(Read))
		require.WithinDuration(t, deadline, time.Now(), time.Second)
		require.EqualValues(t, 1, attempts.Load())
	})
}

func TestPostponedLettersGoToTheSuccessor(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		a, bob := r.client(testenv.NumberedIdentity(1), nil), testenv.NumberedIdentity(2)
		shared := func(c *Config) { c.SharedIdentity = true }
		first, second, third := r.client(bob, shared), r.client(bob, shared), r.client(bob, shared)
		atFirst, _ := handleWith(t, first, RetryAfter(time.Minute))
		atSecond, _ := handleWith(t, second, RetryAfter(time.Hour))
		send(t, a, bob, "x")
		send(t, a, bob, "y")
		synctest.Wait()
		require.NoError(t, second.ClaimPrimary(t.Context()))
		time.Sleep(2 * time.Minute)
		require.NoError(t, first.Close())
		require.NoError(t, second.Shutdown(t.Context()))
		require.EqualValues(t, 1, atFirst.Load())
		require.EqualValues(t, 1, atSecond.Load())
		require.Equal(t, "x", next(t, third).Text())
		require.Equal(t, "y", next(t, third).Text())
	})
}

func TestInvalidDelayEndsHandle(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		bob := testenv.NumberedIdentity(2)
		b := r.client(bob, nil)
		send(t, b, bob, "x")
		for _, delay := range []time.Duration{-1, 8 * 24 * time.Hour} {
			err := b.Handle(t.Context(), func(context.Context, *Letter) error { return RetryAfter(delay) })
			require.ErrorContains(t, err, "between 0 and 7 days")
		}
		require.Equal(t, 3, next(t, b).Attempt)
	})
}
