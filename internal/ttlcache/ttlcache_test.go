package ttlcache_test

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/ttlcache"
)

var start = time.Unix(1e9, 0)

func TestExpiry(t *testing.T) {
	c := ttlcache.New[int, string](3)
	c.Put(1, "a", start.Add(time.Second))
	c.Put(2, "b", time.Time{})
	assert.True(t, c.Has(1, start.Add(time.Second-1)))
	assert.False(t, c.Has(1, start.Add(time.Second)))
	assert.Equal(t, 1, c.Len(), "an expired entry is removed when it is looked up")
	c.Sweep(start.AddDate(100, 0, 0))
	assert.True(t, c.Has(2, start.AddDate(100, 0, 0)), "the zero time never comes")
}

func TestEviction(t *testing.T) {
	var removed []int
	c := ttlcache.New[int, string](2)
	c.OnRemove = func(key int, _ string) { removed = append(removed, key) }
	c.Put(1, "a", time.Time{})
	c.Put(2, "b", time.Time{})
	c.Use(1, start)
	c.Get(2, start)
	c.Put(3, "c", time.Time{})
	assert.Equal(t, []int{2}, removed, "Use protects an entry and Get does not")
	assert.Panics(t, func() { ttlcache.New[int, int](0) })
}

// TestAgainstSlice compares the cache with a slice that is ordered from oldest to newest.
func TestAgainstSlice(t *testing.T) {
	type item struct {
		key, value int
		expires    time.Time
	}
	const capacity = 5
	var (
		model     []item
		want, got []int // the values that were removed
		now       = start
		random    = rand.New(rand.NewPCG(testenv.Seed(t), 2))
	)
	drop := func(i int) {
		want = append(want, model[i].value)
		model = slices.Delete(model, i, i+1)
	}
	c := ttlcache.New[int, int](capacity)
	c.OnRemove = func(_, value int) { got = append(got, value) }
	for step := range 5000 {
		now = now.Add(time.Second)
		key := random.IntN(8)
		i := slices.IndexFunc(model, func(it item) bool { return it.key == key })
		switch op := random.IntN(6); op {
		case 0, 1:
			if i >= 0 {
				drop(i)
			} else if len(model) == capacity {
				drop(0)
			}
			it := item{key, step, now.Add(time.Duration(random.IntN(40)) * time.Second)}
			model = append(model, it)
			c.Put(key, it.value, it.expires)
		case 2, 3:
			read := c.Get
			if op == 3 {
				read = c.Use
			}
			value, ok := read(key, now)
			require.Equal(t, i >= 0 && now.Before(model[i].expires), ok)
			if ok {
				it := model[i]
				require.Equal(t, it.value, value)
				if op == 3 {
					model = append(slices.Delete(model, i, i+1), it)
				}
			} else if i >= 0 {
				drop(i)
			}
		case 4:
			if i >= 0 {
				drop(i)
			}
			c.Remove(key)
		case 5:
			for len(model) > 0 && !now.Before(model[0].expires) {
				drop(0)
			}
			c.Sweep(now)
		}
		require.Equal(t, want, got)
		require.Equal(t, len(model), c.Len())
		if oldest, ok := c.Oldest(); ok || len(model) > 0 {
			require.Equal(t, model[0].key, oldest)
		}
		want, got = nil, nil
	}
}
