package client

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
)

// limit restarts the relay with other limits.
func (r *rig) limit(l relay.DialectLimits) {
	r.stop()
	r.limits.Dialects = map[string]relay.DialectLimits{"brep": l}
	r.start()
}

// lastLimit records the latest limit that the relay reports. Call it before the first login.
func (r *rig) lastLimit() *atomic.Value {
	last := new(atomic.Value)
	r.server.OnLimit = func(_, limit string) { last.Store(limit) }
	return last
}

// handleWith answers the letters "x" with verdict, consumes the others, and counts both.
func handleWith(t *testing.T, c *Client, verdict error) (refused, consumed *atomic.Int64) {
	refused, consumed = new(atomic.Int64), new(atomic.Int64)
	go c.Handle(t.Context(), func(_ context.Context, l *Letter) error {
		if l.Text() == "x" {
			refused.Add(1)
			return verdict
		}
		consumed.Add(1)
		return nil
	})
	synctest.Wait()
	return refused, consumed
}

func TestSkippedLettersBlockNothing(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		const n = windowLetters + 10
		a, bob := r.client(testenv.NumberedIdentity(1), nil), testenv.NumberedIdentity(2)
		burst := func() {
			for range n {
				send(t, a, bob, "x", Clear())
			}
			send(t, a, bob, "wanted", Until(Stored))
		}
		burst()
		b := r.client(bob, nil)
		skipped, consumed := handleWith(t, b, ErrLater)
		burst()
		time.Sleep(time.Minute)
		require.EqualValues(t, 2, consumed.Load())
		require.EqualValues(t, 2*n, skipped.Load(), "each comes once in a session")
		require.NoError(t, b.Close())

		again, _ := handleWith(t, r.client(bob, nil), nil)
		require.EqualValues(t, 2*n, again.Load())
		require.Zero(t, r.inboxLen(bob))
		stats := r.server.Stats()
		require.EqualValues(t, 2*n+2, stats.Delivered)
		require.Zero(t, stats.Held)
	})
}

// Skipped letters give their sender at most a window of room beyond its quota.
func TestSkippingKeepsTheQuota(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		r.limit(relay.DialectLimits{InboxPerSender: 2})
		limit := r.lastLimit()
		a, bob := r.client(testenv.NumberedIdentity(1), nil), testenv.NumberedIdentity(2)
		handleWith(t, r.client(bob, nil), ErrLater)
		for range 2 + windowLetters {
			send(t, a, bob, "x")
			synctest.Wait()
		}
		_, err := a.Send(t.Context(), bob.Public(), Text("x"))
		require.ErrorIs(t, err, ErrQuota)
		require.Equal(t, 2+windowLetters, r.inboxLen(bob))
		require.Contains(t, limit.Load(), "InboxPerSender")
		require.Equal(t, Read, send(t, r.client(testenv.NumberedIdentity(3), nil), bob, "from another sender", Until(Read)).Status)
	})
}

func TestDiscard(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		a, bob := r.client(testenv.NumberedIdentity(1), nil), testenv.NumberedIdentity(2)
		b := r.client(bob, nil)
		handleWith(t, b, ErrDiscarded)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err := a.Send(ctx, bob.Public(), Text("x"), Until(Read))
		require.ErrorIs(t, err, ErrDiscarded)
		time.Sleep(time.Minute)
		require.Zero(t, r.inboxLen(bob))
	})
}
