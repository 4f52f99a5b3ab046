package statelock

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
)

// oneLock is a SharedState in which all names have the same lock.
type oneLock struct {
	inbox.SharedState
	held chan string
}

func (s oneLock) Lock(ctx context.Context, name string) (func(), error) {
	select {
	case s.held <- name:
		return func() { <-s.held }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func TestSharedLockOutlastsCancellation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		state, failure := oneLock{held: make(chan string, 1)}, errors.New("failure")
		var here, elsewhere Locks
		ctx, cancel := context.WithCancel(t.Context())
		err := here.Do(ctx, state, "space", "name", func(locked context.Context) error {
			cancel()
			require.NoError(t, locked.Err())
			require.ErrorIs(t, elsewhere.Do(ctx, state, "space", "name", nil), context.Canceled)
			return failure
		})
		require.ErrorIs(t, err, failure)
		require.Empty(t, state.held)
	})
}
