// Package testenv holds what the tests of many packages need: identities, free ports, and random
// numbers that are the same in every run. Set the environment variable TEST_SEED to try others.
package testenv

import (
	"bytes"
	"flag"
	"os"
	"runtime/debug"
	"testing"

	"go.uber.org/goleak"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/testenv/race"
)

var (
	long      = flag.Bool("long", os.Getenv("TEST_FULL_SIZE") != "", "also run the long tests, and run all tests at full size")
	longTag   bool // the build tag "long" is set
	mediumTag bool // the build tag "medium" is set
)

// Medium is like Long, but the test also runs with the build tag "medium", as in the stages busy, 32bit and wine of CI.
func Medium(t testing.TB) {
	t.Helper()
	if !mediumTag {
		Long(t)
	}
}

// Long skips the test unless the build tag "long" is set, as it is in CI, or -long is given. It never skips a benchmark.
func Long(t testing.TB) {
	t.Helper()
	_, isBenchmark := t.(*testing.B)
	if !*long && !longTag && !isBenchmark {
		t.Skip("not a quick test; run it with -tags long")
	}
}

// Quick reports whether a test should use its small size: without -long, or under the race detector.
func Quick() bool { return !*long || race.Enabled }

// Main runs a package's tests and exits. It fails if a goroutine is left running. Our tests wait
// more than they compute, so it runs 8 at a time, or 3 under the race detector, unless -parallel is given.
// Their heaps are small, so a quick run also collects garbage less often.
func Main(m goleak.TestingM, options ...goleak.Option) {
	parallel := "8"
	if race.Enabled {
		parallel = "3"
	}
	if err := flag.Set("test.parallel", parallel); err != nil {
		panic(err)
	}
	flag.Parse()
	if !*long && !longTag && !race.Enabled && flag.Lookup("test.bench").Value.String() == "" {
		debug.SetGCPercent(400)
	}
	goleak.VerifyTestMain(m, options...)
}

// Identity returns a new random identity.
func Identity(t testing.TB) *crypto.Identity {
	t.Helper()
	id, err := crypto.GenerateIdentity()
	if err != nil {
		t.Fatal(err)
	}
	return id
}

// NumberedIdentity returns the identity whose seed consists of the byte n.
func NumberedIdentity(n byte) *crypto.Identity {
	id, err := crypto.IdentityFromSeed(bytes.Repeat([]byte{n}, 32))
	if err != nil {
		panic(err) // only for a seed of the wrong length
	}
	return id
}
