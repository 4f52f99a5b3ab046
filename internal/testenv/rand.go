package testenv

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/sotto-relay/sotto/internal/retry"
)

// Seed logs and returns TEST_SEED, or 1. tools/search runs the tests that take their seed from this file.
func Seed(t testing.TB) uint64 {
	t.Helper()
	return seedOr(t, 1)
}

// FreshSeed is like Seed, but without TEST_SEED it returns a new one each time.
func FreshSeed(t testing.TB) uint64 {
	t.Helper()
	return seedOr(t, 1+rand.Uint64N(1<<62))
}

func seedOr(t testing.TB, fallback uint64) uint64 {
	t.Helper()
	seed, err := strconv.ParseUint(cmp.Or(os.Getenv("TEST_SEED"), fmt.Sprint(fallback)), 10, 64)
	if err != nil {
		t.Fatalf("TEST_SEED must be a decimal number: %v", err)
	}
	t.Logf("TEST_SEED=%d", seed)
	return seed
}

// Seeds returns count consecutive seeds. They begin at Seed minus one, so by default at zero.
func Seeds(t testing.TB, count uint64) []uint64 {
	t.Helper()
	first := Seed(t) - 1
	seeds := make([]uint64, count)
	for i := range count {
		seeds[i] = first + i
	}
	return seeds
}

// Rand returns a generator for Seed that is safe for concurrent use.
func Rand(t testing.TB) *rand.Rand {
	t.Helper()
	return rand.New(&lockedSource{source: rand.NewPCG(Seed(t), 0)})
}

// RandDuration returns a duration in [0, limit).
func RandDuration(r *rand.Rand, limit time.Duration) time.Duration {
	return time.Duration(r.Int64N(int64(limit)))
}

// SeedBackoff seeds the jitter of package retry until the test ends. The test must not be parallel.
func SeedBackoff(t testing.TB) {
	r, before := Rand(t), retry.Random
	retry.Random = func(limit time.Duration) time.Duration { return RandDuration(r, limit) }
	t.Cleanup(func() { retry.Random = before })
}

type lockedSource struct {
	mu     sync.Mutex
	source rand.Source
}

func (s *lockedSource) Uint64() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.source.Uint64()
}
