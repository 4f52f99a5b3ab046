package client

import (
	"context"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/transport/pipe"
)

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
