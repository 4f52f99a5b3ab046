package budget

import (
	"context"
	"math/rand/v2"
	"net/netip"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
)

func host(n int) netip.Prefix {
	return netip.PrefixFrom(netip.AddrFrom4([4]byte{192, 0, 2, byte(n)}), 32)
}

// await starts a request, and returns the channel for its Hold.
func await(t *testing.T, p *Pool, source int, key any, size int) chan Hold {
	granted := make(chan Hold, 1)
	go func() {
		if h, err := p.Hold(t.Context(), host(source), key, size); err == nil {
			granted <- h
		}
	}()
	synctest.Wait()
	return granted
}

func release(granted chan Hold) {
	h := <-granted
	h.Release()
	synctest.Wait()
}

func TestPoolLeavesRoomForFurtherSources(t *testing.T) {
	p := New(100, nil).NewPool(PoolOptions{Limit: 32, LimitSources: true})
	for source, want := range []int{16, 8, 4, 2, 1, 1, 0} {
		n := 0
		for ; ; n++ {
			if _, err := p.TryHold(host(source), nil, 1); err != nil {
				break
			}
		}
		require.Equal(t, want, n)
	}
}

func TestPoolCountsSharedBytesOnceForEachSource(t *testing.T) {
	b := New(100, nil)
	p := b.NewPool(PoolOptions{Limit: 30, LimitSources: true})
	first, _ := p.TryHold(host(1), "a", 15)
	second, _ := p.TryHold(host(2), "a", 15)
	require.Equal(t, "x", string(first.Bytes(func() []byte { return []byte("x") })))
	require.Equal(t, "x", string(second.Bytes(nil)))
	first.Release()
	require.EqualValues(t, 15, b.Used())
	_, err := p.TryHold(host(2), "b", 10)
	require.ErrorIs(t, err, ErrSourceFull)
	_, err = p.TryHold(host(1), "b", 10)
	require.NoError(t, err)
}

func TestPoolServesSourcesInTurn(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := New(100, nil).NewPool(PoolOptions{Limit: 10})
		held := await(t, p, 1, nil, 6)
		require.False(t, p.Wanted(host(1)))
		first, second := await(t, p, 1, "a", 10), await(t, p, 1, "b", 10)
		small, shared := await(t, p, 2, nil, 1), await(t, p, 3, "a", 10)
		require.Empty(t, small, "it does not overtake")
		require.True(t, p.Wanted(host(1)))
		release(held)
		require.Len(t, shared, 1, "it needs no turn of its own")
		release(first)
		release(shared)
		require.Empty(t, second)
		release(small)
		release(second)
	})
}

func TestPoolWaitsForTheBudget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New(100, nil)
		p := b.NewPool(PoolOptions{Limit: 50})
		b.Add(100)
		first, second := await(t, p, 1, nil, 10), await(t, p, 2, nil, 10)
		require.Len(t, first, 1, "an empty pool makes progress")
		require.Empty(t, second)
		b.Add(-20)
		release(second)
	})
}

func TestPoolUnderRandomUse(t *testing.T) {
	for _, seed := range testenv.Seeds(t, 50) {
		synctest.Test(t, func(t *testing.T) {
			b := New(100, nil)
			p := b.NewPool(PoolOptions{Limit: 20, LimitSources: seed%2 == 0})
			var users sync.WaitGroup
			for user := range uint64(20) {
				random := rand.New(rand.NewPCG(seed, user))
				users.Go(func() {
					for range 20 {
						size, patience := 1+random.IntN(10), []time.Duration{time.Second, time.Hour}[random.IntN(2)]
						ctx, cancel := context.WithTimeout(t.Context(), patience)
						h, err := p.Hold(ctx, host(random.IntN(4)), []any{nil, size}[random.IntN(2)], size)
						cancel()
						assert.True(t, err == nil || patience == time.Second, "seed %d: a request has starved", seed)
						assert.LessOrEqual(t, b.Used(), int64(20), "seed %d", seed)
						time.Sleep(time.Duration(random.IntN(3)) * time.Second)
						h.Release()
					}
				})
			}
			users.Wait()
			require.Zero(t, int(b.Used())+len(p.accounts)+len(p.blocks)+p.turns.Len(), "seed %d", seed)
		})
	}
}
