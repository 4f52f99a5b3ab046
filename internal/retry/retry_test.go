package retry

import (
	"context"
	"math"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestDelayDoublesUpToMax(t *testing.T) {
	b := Backoff{Min: time.Second, Max: time.Minute, Jitter: NoJitter}
	for n, want := range map[int]time.Duration{-1: 1, 0: 1, 1: 2, 5: 32, 6: 60, 63: 60, 64: 60, math.MaxInt: 60} {
		assert.Equal(t, want*time.Second, b.Delay(n), "retry %d", n)
	}
	assert.Equal(t, time.Second, Backoff{Min: time.Hour, Max: time.Second, Jitter: NoJitter}.Delay(0))
	assert.Zero(t, Backoff{}.Delay(3))
}

func TestJitterCoversItsRange(t *testing.T) {
	seeded, before := rand.New(rand.NewPCG(1, 0)), Random
	Random = func(limit time.Duration) time.Duration { return time.Duration(seeded.Int64N(int64(limit))) }
	defer func() { Random = before }()
	for jitter, floor := range map[Jitter]time.Duration{FullJitter: 0, HalfJitter: 4 * time.Second} {
		b := Backoff{Min: time.Second, Max: time.Minute, Jitter: jitter}
		low, high := time.Hour, time.Duration(0)
		for range 1000 {
			d := b.Delay(3)
			low, high = min(low, d), max(high, d)
		}
		assert.GreaterOrEqual(t, low, floor)
		assert.Less(t, low, floor+time.Second)
		assert.Greater(t, high, 7*time.Second)
		assert.LessOrEqual(t, high, 8*time.Second)
	}
}

func TestOnlyAStableConnectionResets(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for stable, needed := range map[time.Duration]time.Duration{0: time.Minute, time.Hour: time.Hour} {
			b := Backoff{Min: time.Second, Max: time.Minute, Jitter: NoJitter, Stable: stable}
			require.Equal(t, time.Second, b.Next())
			require.False(t, b.ResetIfStable(time.Now().Add(1-needed)))
			require.Equal(t, 2*time.Second, b.Next())
			require.True(t, b.ResetIfStable(time.Now().Add(-needed)))
			require.Equal(t, time.Second, b.Next())
		}
	})
}

func TestSleep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		start := time.Now()
		assert.True(t, Sleep(ctx, 2*time.Second))
		assert.False(t, Sleep(ctx, 2*time.Second))
		assert.Equal(t, 3*time.Second, time.Since(start))
	})
}
