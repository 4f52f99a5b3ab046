package sortedmap

import (
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestMapAgreesWithABuiltInOne(t *testing.T) {
	const keys = 8 * blockSize
	random := rand.New(rand.NewPCG(1, 2))
	var m Map[int]
	want := make(map[string]int)
	for _, percentSet := range []int{90, 10, 50, 0, 0, 0} {
		for step := range 4 * keys {
			key := strconv.Itoa(random.IntN(keys))
			old, existed := want[key]
			got, ok := m.Get(key)
			require.True(t, got == old && ok == existed, key)
			if random.IntN(100) < percentSet {
				m.Set(key, step)
				want[key] = step
				continue
			}
			got, ok = m.Delete(key)
			require.True(t, got == old && ok == existed, key)
			delete(want, key)
		}
		var listed []string
		for key, value := range m.From("") {
			require.Equal(t, want[key], value)
			listed = append(listed, key)
		}
		require.Equal(t, slices.Sorted(maps.Keys(want)), listed)
		for _, block := range m.blocks {
			require.NotEmpty(t, block)
			require.LessOrEqual(t, len(block), blockSize)
		}
	}
	require.True(t, m.IsEmpty())
}
