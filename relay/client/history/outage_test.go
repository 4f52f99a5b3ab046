package history

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client"
)

// failingPolicy makes all reads and writes fail while down is set.
func failingPolicy(down *atomic.Bool) func(*world) {
	query := func() error {
		if down.Load() {
			return errors.New("the database is down")
		}
		return nil
	}
	return func(w *world) {
		w.policy.Join = func(context.Context, relay.JoinInfo) error { return query() }
		w.policy.Publish = func(context.Context, relay.SendInfo) error { return query() }
	}
}

func (w *world) requireInternal(err error) {
	w.Helper()
	var refused *client.RefusedError
	require.ErrorAs(w, err, &refused)
	require.Equal(w, frame.CodeInternal, refused.Code)
}

func TestOutage(t *testing.T) {
	var down atomic.Bool
	inWorld(t, failingPolicy(&down), func(w *world) {
		log := w.ann.open(nil)
		live := w.follow(w.bob.open(nil))
		w.write(log, "1")
		w.followed(live, "1")

		down.Store(true)
		w.requireInternal(log.Append(w.Context(), []byte("its caller is waiting")))
		for _, item := range []string{"2", "3", "4"} {
			_, err := log.Post(w.Context(), []byte(item))
			require.NoError(w, err)
		}
		time.Sleep(5 * time.Second)
		w.restart(w.store)
		down.Store(false)
		time.Sleep(time.Minute)
		w.followed(live, "1 2 3 4")

		down.Store(true)
		last, err := log.Post(w.Context(), []byte("5"))
		require.NoError(w, err)
		w.restart(w.store)
		time.Sleep(5 * time.Minute)
		_, err = live.result()
		w.requireInternal(err) // a reader gives up after two minutes
		down.Store(false)
		require.NoError(w, last.Wait(w.Context()), "a queued entry is sent again for days")
	})
}

func TestEntriesDoNotOvertakeASlowFailure(t *testing.T) {
	var failures atomic.Int32
	prepare := func(w *world) {
		w.policy.Publish = func(context.Context, relay.SendInfo) error {
			if failures.Add(-1) < 0 {
				return nil
			}
			time.Sleep(time.Second)
			return errors.New("the database is down")
		}
	}
	inWorld(t, prepare, func(w *world) {
		log := w.ann.open(nil)
		w.write(log, "1")
		failures.Store(2)
		for _, item := range []string{"2", "3", "4"} {
			_, err := log.Post(w.Context(), []byte(item))
			require.NoError(w, err)
		}
		require.NoError(w, w.ann.Flush(w.Context()))
		w.expect(log, Cursor{}, "1 2 3 4")
	})
}

func TestShutdownDeliversPostedEntries(t *testing.T) {
	var down atomic.Bool
	inWorld(t, failingPolicy(&down), func(w *world) {
		log := w.ann.open(nil)
		live := w.follow(w.bob.open(nil))
		down.Store(true)
		time.AfterFunc(20*time.Second, func() { down.Store(false) })
		_, err := log.Post(w.Context(), []byte("1"))
		require.NoError(w, err)
		require.NoError(w, w.ann.Shutdown(w.Context()))
		time.Sleep(time.Minute)
		w.followed(live, "1")
	})
}

// Otherwise, a Close right after Pending.Wait would warn that it drops the entry.
func TestEntryLeavesTheQueueBeforeItsResultIsKnown(t *testing.T) {
	inWorld(t, nil, func(w *world) {
		log := w.ann.open(nil)
		writer := &writer{log: log, running: true} // sends nothing
		noWaiting, cancel := context.WithCancel(w.Context())
		cancel()
		for range 2000 {
			entry := &pending{done: make(chan struct{})}
			entry.Body = make([]byte, entryHeadSize)
			writer.update(func() { writer.push(entry) })
			var callers sync.WaitGroup
			for range 8 { // waking several takes long enough for the first to run
				callers.Go(func() {
					assert.ErrorIs(w, entry.wait(w.Context()), client.ErrReadOnly)
					_, err := log.parts.Work.Queue.Wait(noWaiting)
					assert.NoError(w, err, "the entry is still queued")
				})
			}
			synctest.Wait()
			writer.update(func() { writer.settle(entry, nil, client.ErrReadOnly) })
			callers.Wait()
		}
	})
}
