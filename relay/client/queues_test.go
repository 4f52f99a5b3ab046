package client

import (
	"context"
	"log/slog"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/client/brepconn"
	"github.com/sotto-relay/sotto/relay/client/internal/drain"
	"github.com/sotto-relay/sotto/transport/pipe"
)

// TestInboundBounds: letters and their bytes count, and what is taken does not.
func TestInboundBounds(t *testing.T) {
	for _, size := range []int{1, 1 << 20, 4 << 20} {
		q := newInbound(10, nil, new(drain.Gate))
		data := make([]byte, size)
		fill := func(mayDrop bool, until func() bool) (n int) {
			for ; !until(); n++ {
				if !q.add(&arrival{letter: &Letter{Data: data}}, mayDrop) {
					return n
				}
			}
			return n
		}
		for range 2 {
			dropped := fill(true, q.isFull)
			require.Equal(t, min(windowLetters, windowBytes/size), dropped)
			all := dropped + fill(false, q.isFull)
			require.Equal(t, min(2*windowLetters, 3*windowBytes/size)+1, all)
			for range all {
				_, err := q.take(t.Context(), nil)
				require.NoError(t, err)
			}
		}
	}
}

func TestLookaheadWarnsOnceAtItsLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		q := newInbound(10, nil, new(drain.Gate))
		q.ahead.logger = slog.New(slog.NewTextHandler(&log, nil))
		defer q.beginUpload()()
		data := make([]byte, windowBytes/2)
		warningsAfter := func(letters int) int {
			for range letters {
				q.add(&arrival{letter: &Letter{Data: data}, kept: true, session: new(brepconn.Client)}, false)
				time.Sleep(passAfter)
				synctest.Wait()
			}
			return strings.Count(log.String(), "unread letters are holding up")
		}
		assert.Zero(t, warningsAfter(64<<20/len(data)))
		assert.Equal(t, 1, warningsAfter(1))
		assert.Equal(t, 1, warningsAfter(2))
		assert.Equal(t, 64<<20, q.ahead.bytes)
	})
}

// TestTake: all who wait get a letter when there are as many, however they came;
// and none after the end of the context.
func TestTake(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newInbound(10, nil, new(drain.Gate))
		for range 1000 {
			var taking sync.WaitGroup
			for range 3 {
				taking.Go(func() {
					_, err := q.take(t.Context(), nil)
					assert.NoError(t, err)
				})
			}
			for range 3 {
				q.add(&arrival{letter: new(Letter)}, false)
			}
			taking.Wait()
		}
		q.add(&arrival{letter: new(Letter)}, false)
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		_, err := q.take(ctx, nil)
		require.ErrorIs(t, err, context.Canceled)
	})
}

// TestWithdrawn: messages whose context ends while they wait for their turn are
// not sent, and those behind them are.
func TestWithdrawn(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		bob := testenv.NumberedIdentity(2)
		b := r.client(bob, nil)
		a := r.client(testenv.NumberedIdentity(1), func(c *Config) { c.MessageRate, c.MessageBurst = 1, 1 })
		send(t, a, bob, "first")
		var sending sync.WaitGroup
		for i := range 2 { // one has its turn next, one waits behind it
			sending.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
				defer cancel()
				_, err := a.Send(ctx, bob.Public(), Text(strconv.Itoa(i)))
				assert.ErrorIs(t, err, context.DeadlineExceeded)
			})
			synctest.Wait()
		}
		sending.Wait()
		send(t, a, bob, "last")
		require.Equal(t, "first", next(t, b).Text())
		require.Equal(t, "last", next(t, b).Text())
		none(t, b)
	})
}

// TestLargeMessages pass a medium with a small read limit, and a rate with a small
// burst.
func TestLargeMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.pipes = pipe.Options{Limit: 1000}
		r.start()
		bob := testenv.NumberedIdentity(2)
		b := r.client(bob, nil)
		a := r.client(testenv.NumberedIdentity(1), func(c *Config) { c.ByteBurst = 1000 })
		_, err := a.Send(t.Context(), bob.Public(), Raw(make([]byte, 3<<20)), Clear())
		require.NoError(t, err)
		require.Len(t, next(t, b).Data, 3<<20)
	})
}
