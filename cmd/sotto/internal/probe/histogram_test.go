//go:build long || medium

package probe

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/sotto-relay/sotto/internal/testenv"
)

// TestHistogram compares it with the sorted sample.
func TestHistogram(t *testing.T) {
	rnd := testenv.Rand(t)
	var whole, half histogram
	var sample []time.Duration
	for i := range 20_000 {
		d := time.Duration(rnd.Uint64() >> (1 + rnd.UintN(62)))
		sample = append(sample, d)
		if i%2 == 0 {
			whole.add(d)
		} else {
			half.add(d)
		}
	}
	whole.merge(&half)
	slices.Sort(sample)
	for _, q := range []float64{0, 0.001, 0.25, 0.5, 0.9, 0.99, 0.999, 1} {
		want := sample[max(int(q*float64(len(sample)))-1, 0)]
		got := whole.quantile(q)
		assert.GreaterOrEqual(t, got, want, q)
		assert.LessOrEqual(t, float64(got), float64(want)*33/32+1, q)
	}
	assert.Equal(t, sample[len(sample)-1], whole.max)
	assert.Zero(t, new(histogram).quantile(0.5))
	var edges histogram
	for _, d := range []time.Duration{-1, 0, 1<<63 - 1} {
		edges.add(d)
	}
	assert.Zero(t, edges.quantile(0.6))
	for i := range len(edges.buckets) {
		assert.Equal(t, i, bucket(top(i)))
	}
}
