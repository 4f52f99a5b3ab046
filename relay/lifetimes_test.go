package relay

import (
	"context"
	"errors"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
)

// An extensibleStore is durable, and counts the calls that concern lifetimes.
type extensibleStore struct {
	inbox.Store
	failsBeyond    atomic.Int64 // Extend fails if it is to look further ahead than this duration
	passes, purges atomic.Int64
}

func (s *extensibleStore) Extend(_ context.Context, _, _ bool, before time.Time) error {
	if time.Until(before) > time.Duration(s.failsBeyond.Load()) {
		return errors.New("injected failure")
	}
	if time.Until(before) > 365*24*time.Hour {
		s.passes.Add(1)
	}
	return nil
}

func (s *extensibleStore) Purge(ctx context.Context, limit int, expired func(*inbox.Entry)) (int, error) {
	s.purges.Add(1)
	return s.Store.Purge(ctx, limit, expired)
}

func TestFailingExtension(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := &extensibleStore{Store: inbox.NewMemory(nil)}
		s := &Server{Inbox: store, State: inbox.NewMemoryState(nil), Logger: slog.New(slog.DiscardHandler)}
		defer s.Close()
		require.NoError(t, s.begin())
		s.tasks.End()
		time.Sleep(10 * time.Minute)
		assert.Error(t, s.CheckBans(), "a session could miss entries whose former time has passed")

		store.failsBeyond.Store(int64(24 * time.Hour))
		time.Sleep(10 * time.Minute)
		assert.NoError(t, s.CheckBans())
		assert.Zero(t, store.purges.Load())

		store.failsBeyond.Store(int64(inbox.Never))
		time.Sleep(10 * time.Minute)
		assert.NotZero(t, store.purges.Load())
		assert.EqualValues(t, 1, store.passes.Load())

		time.Sleep(24 * time.Hour)
		assert.EqualValues(t, 2, store.passes.Load(), "a pass a day")
	})
}

func TestExtensionNeedsNoConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := &extensibleStore{Store: inbox.NewMemory(nil)}
		store.failsBeyond.Store(int64(inbox.Never))
		s := &Server{Inbox: store, State: inbox.NewMemoryState(nil)}
		defer s.Close()
		require.NoError(t, s.Ready())
		time.Sleep(25 * time.Hour)
		assert.EqualValues(t, 2, store.passes.Load())
	})
}
