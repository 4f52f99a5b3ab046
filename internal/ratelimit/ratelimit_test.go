package ratelimit

import (
	"math"
	"math/rand/v2"
	"net/netip"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
)

// TestBucket compares with the obvious: tokens that are added one by one.
func TestBucket(t *testing.T) {
	for _, rate := range []int{1, 3, 50, 1000, 1_000_000} {
		r := rand.New(rand.NewPCG(uint64(rate), 0))
		var b Bucket
		each := time.Second / time.Duration(rate)
		limit := Rate{Interval: each, Depth: time.Second}
		tokens, added, now := rate, time.Duration(0), time.Duration(0)
		for range 2000 {
			now += time.Duration(r.Int64N(int64(4 * each)))
			for ; added+each <= now; added += each {
				tokens++
			}
			if tokens >= rate {
				tokens, added = rate, now
			}
			n := r.IntN(4)
			if got := b.Take(n, limit, now); !assert.Equal(t, min(n, tokens), got) {
				return
			}
			tokens -= min(n, tokens)
			if back := min(n, 1); back > 0 && n <= tokens && r.IntN(10) == 0 {
				b.Return(back, limit)
				tokens += back
			}
			if wait := b.Wait(limit, now); tokens == 0 {
				assert.Zero(t, b.Take(1, limit, now+wait-1))
				after := b
				assert.Equal(t, 1, after.Take(1, limit, now+wait))
			}
		}
	}
}

// TestSources compares the two tables with buckets that are never forgotten.
func TestSources(t *testing.T) {
	r := rand.New(rand.NewPCG(testenv.Seed(t), 1))
	limit := PerSecond(5, 5)
	s := New[netip.Addr](limit, 100, AllowNew)
	all := make(map[netip.Addr]*Bucket)
	now := time.Duration(0)
	for range 100_000 {
		now += time.Duration(r.Int64N(int64(10 * time.Millisecond)))
		if r.IntN(1000) == 0 {
			now += time.Duration(r.Int64N(int64(3 * time.Second)))
		}
		a := netip.AddrFrom4([4]byte{10, 0, 0, byte(r.IntN(20))})
		if all[a] == nil {
			all[a] = new(Bucket)
		}
		require.Equal(t, all[a].Take(1, limit, now) == 1, s.Allow(a, now))
	}
}

func TestPerSecond(t *testing.T) {
	assert.Equal(t, Rate{2 * time.Second, 6 * time.Second}, PerSecond(0.5, 3))
	for _, tokens := range []float64{1e-300, 3, 1e12, math.Inf(1)} {
		for _, burst := range []int{-1, 0, 1, 400, math.MaxInt32} {
			var b Bucket
			assert.Equal(t, max(burst, 0), b.Take(math.MaxInt32, PerSecond(tokens, burst), time.Hour), "%v, %v", tokens, burst)
		}
	}
}

func TestAllowNew(t *testing.T) {
	l := New[int](PerSecond(1, 1), 100, AllowNew)
	for source := range 300 {
		require.True(t, l.Allow(source, 0))
	}
	assert.Len(t, l.current, 100)
	assert.False(t, l.Allow(0, 0), "a known source is still limited")
	assert.True(t, l.Allow(299, 0), "one that found no room is not")
	assert.True(t, l.Allow(0, time.Second))
	assert.Len(t, l.current, 1)
}

func TestForgetOld(t *testing.T) {
	const n, period = 350, 2*time.Second + 1
	l := New[int](PerSecond(10, 20), 100, ForgetOld)
	for source := range n {
		require.True(t, l.Allow(source, 0))
		require.LessOrEqual(t, len(l.current)+len(l.previous), 200)
	}
	for range 19 {
		require.True(t, l.Allow(n-1, 0))
	}
	require.False(t, l.Allow(n-1, 0))
	l.Allow(0, period)
	assert.Len(t, l.current, 1)
	for range 20 {
		require.True(t, l.Allow(n-1, period))
	}
	require.False(t, l.Allow(n-1, period), "its bucket is the same one")
	l.Allow(0, 2*period)
	l.Allow(0, 3*period)
	assert.NotContains(t, l.previous, n-1)
}
