package client

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/testenv"
)

func TestAnUnconfirmedPublicationHasAnUnknownOutcome(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		var isDeaf atomic.Bool
		c := r.client(testenv.NumberedIdentity(1), filterIncoming(func(*frame.Brep) bool { return !isDeaf.Load() }))
		_, err := c.Publish(t.Context(), "a/#", []byte("refused"))
		require.ErrorAs(t, err, new(*RefusedError))
		require.NotErrorIs(t, err, ErrOutcomeUnknown)

		isDeaf.Store(true)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err = c.Publish(ctx, "door", []byte("open"))
		require.ErrorIs(t, err, context.DeadlineExceeded)
		require.ErrorIs(t, err, ErrOutcomeUnknown)

		result := make(chan error)
		go func() {
			_, err := c.Publish(t.Context(), "door", []byte("shut"))
			result <- err
		}()
		synctest.Wait()
		_ = c.Close()
		err = <-result
		require.ErrorIs(t, err, ErrClosed)
		require.ErrorIs(t, err, ErrOutcomeUnknown)
	})
}

func TestAStoredRequestToJoinHasAnUnknownOutcome(t *testing.T) {
	withHost(t, func(t *testing.T, owner *teammate) {
		link := owner.newLink(t, LinkOptions{})
		var bob *teammate
		var isAsking atomic.Bool
		bob = owner.meet(2, filterIncoming(func(*frame.Brep) bool {
			return !isAsking.Load() || len(bob.pendingJoins(t)) == 0 // he hears nothing once the request is stored
		}))
		isAsking.Store(true)
		time.AfterFunc(time.Second, func() { _ = bob.Close() })
		_, err := bob.JoinGroup(t.Context(), link, "Bob")
		require.ErrorIs(t, err, ErrClosed)
		require.ErrorIs(t, err, ErrOutcomeUnknown)
		isAsking.Store(false)
		bob.start()
		time.Sleep(time.Minute) // until the request is repeated
		require.NoError(t, bob.outcome(t))
	})
}
