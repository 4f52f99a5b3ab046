package admit

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
)

// A tab allows exactly what asking the bucket for each message would.
func TestTabAgreesWithBucket(t *testing.T) {
	random := rand.New(rand.NewPCG(testenv.Seed(t), 2))
	bucket, reference := NewBucket(64, 100), NewBucket(64, 100)
	now, refused := time.Now(), 0
	var tab Tab
	for range 1000 {
		for range random.IntN(20) {
			n := random.IntN(10)
			want := reference.AllowN(now, n)
			require.Equal(t, want, tab.Take(bucket, now, n))
			if !want {
				refused++
				require.Equal(t, reference.TokensAt(now), bucket.TokensAt(now), "a refusal settles the tab")
			}
		}
		tab.Settle(now)
		require.Equal(t, reference.TokensAt(now), bucket.TokensAt(now))
		now = now.Add(time.Duration(random.IntN(64)) * time.Second / 64)
	}
	assert.Greater(t, refused, 100)
}

func TestTabFollowsAChangeOfBucket(t *testing.T) {
	first, second, now := NewBucket(1, 10), NewBucket(1, 3), time.Now()
	var tab Tab
	assert.True(t, tab.Take(first, now, 4))
	assert.False(t, tab.Take(second, now, 4))
	assert.Equal(t, 6.0, first.TokensAt(now))
	assert.True(t, tab.Take(nil, now, 1<<30))
}
