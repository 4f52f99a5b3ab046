package inbound

import (
	"context"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/brepclient"
	"github.com/sotto-relay/sotto/relay/client/internal/drain"
	"github.com/sotto-relay/sotto/relay/client/internal/outbox"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
)

func newQueue() *Queue {
	return New(Config{
		Seen: store.NewSeen(10), Handlers: new(drain.Gate), Now: time.Now, Logger: slog.New(slog.DiscardHandler),
		ExpectsOthers: func() bool { return false },
	})
}

// TestInboundBounds: letters and their bytes count, and what is taken does not.
func TestInboundBounds(t *testing.T) {
	for _, size := range []int{1, 1 << 20, 4 << 20} {
		q := newQueue()
		fill := func(mayDrop bool, until func() bool) (n int) {
			for ; !until(); n++ {
				if !q.Add(&Arrival{Size: size}, mayDrop) {
					return n
				}
			}
			return n
		}
		for range 2 {
			dropped := fill(true, q.isFull)
			require.Equal(t, min(WindowLetters, WindowBytes/size), dropped)
			all := dropped + fill(false, q.isFull)
			require.Equal(t, min(2*WindowLetters, 3*WindowBytes/size)+1, all)
			for range all {
				_, err := q.Take(t.Context(), nil)
				require.NoError(t, err)
			}
		}
	}
}

func TestLookaheadWarnsOnceAtItsLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		q := newQueue()
		q.cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
		defer q.BeginUpload()()
		const size = WindowBytes / 2
		warningsAfter := func(letters int) int {
			for range letters {
				q.Add(&Arrival{Size: size, Kept: true, Session: new(brepclient.Client)}, false)
				time.Sleep(passAfter)
				synctest.Wait()
			}
			return strings.Count(log.String(), "unread letters are holding up")
		}
		assert.Zero(t, warningsAfter(64<<20/size))
		assert.Equal(t, 1, warningsAfter(1))
		assert.Equal(t, 1, warningsAfter(2))
		assert.Equal(t, 64<<20, q.lines.passed.Bytes)
	})
}

// TestTake: all who wait get a letter when there are as many, however they came;
// and none after the end of the context.
func TestTake(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newQueue()
		for range 1000 {
			var taking sync.WaitGroup
			for range 3 {
				taking.Go(func() {
					_, err := q.Take(t.Context(), nil)
					assert.NoError(t, err)
				})
			}
			for range 3 {
				q.Add(new(Arrival), false)
			}
			taking.Wait()
		}
		q.Add(new(Arrival), false)
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		_, err := q.Take(ctx, nil)
		require.ErrorIs(t, err, context.Canceled)
	})
}

func TestOneSendersLineIsBounded(t *testing.T) {
	for _, c := range []struct {
		kept       bool
		size, want int
	}{{true, 1, 5096}, {true, 1 << 20, 48}, {false, 1, 32}} {
		q := newQueue()
		q.LearnRelay(0, outbox.Load{Messages: 1000, Bytes: 32 << 20})
		session := new(brepclient.Client)
		from := func(sender byte) *Arrival {
			return &Arrival{Frame: frame.Brep{Sender: [32]byte{sender}}, Size: c.size, Kept: c.kept, Session: session}
		}
		q.Add(from(1), false)
		first, err := q.Take(t.Context(), nil)
		require.NoError(t, err)
		q.Postpone(first, time.Hour)
		for range c.want - 1 {
			require.True(t, q.Add(from(1), !c.kept))
		}
		require.False(t, q.Add(from(1), !c.kept))
		require.True(t, q.Add(from(2), true))
		q.Close(context.Canceled)
	}
}

// The relay refuses what is skipped beyond the quota, and must also have room for the window when the session ends.
func TestIdleWorkersSkipNoMoreThanTheRelayStores(t *testing.T) {
	for _, c := range []struct{ size, want int }{{1, 1000 - WindowLetters}, {1 << 20, 32 - 8}} {
		synctest.Test(t, func(t *testing.T) {
			q, pool := newQueue(), new(Pool)
			q.LearnRelay(0, outbox.Load{Messages: 1000, Bytes: 32 << 20})
			for range 1000 {
				q.Add(&Arrival{Size: c.size, Kept: true, Session: new(brepclient.Client)}, false)
			}
			running, err := q.Take(t.Context(), pool)
			require.NoError(t, err)
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			_, err = q.Take(ctx, pool)
			require.ErrorIs(t, err, context.DeadlineExceeded)
			q.mu.Lock()
			defer q.mu.Unlock()
			require.Equal(t, c.want, q.lines.passed.Messages)
			require.True(t, running.passed)
		})
	}
}
