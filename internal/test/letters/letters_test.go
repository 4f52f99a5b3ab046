//go:build long || medium

package letters

import (
	"flag"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/sim"
)

var (
	seedCount = flag.Uint64("seeds", 0, "how many seeds to run, from TEST_SEED on; the default is 12, or 300 with -long")
	onlyPools = flag.Bool("pools", false, "skip the seeds that have no pool")
	trace     = flag.Bool("trace", false, "print every event, and the logs of relays and clients")
)

func TestMain(m *testing.M) { testenv.Main(m) }

func TestLetters(t *testing.T) {
	count := *seedCount
	if count == 0 && testenv.Quick() {
		count = 12
	} else if count == 0 {
		count = 300
	}
	first, used := testenv.Seed(t), newTally()
	for i := range count {
		if hasPools(first+i) || !*onlyPools {
			runSeed(t, first+i, used)
		}
	}
	t.Log(used)
}

func runSeed(t *testing.T, seed uint64, used *tally) {
	sim.RunSeed(t, "./internal/test/letters", seed, func(t *testing.T) {
		w := newWorld(t, seed)
		defer w.stop()
		w.start()
		w.causeFaults()
		w.awaitRest()
		w.judge(used)
	})
}

// patience is how long everything may take once the faults have stopped.
const patience = time.Hour

// awaitRest waits until nothing is left to wait for, and then for late repeats.
func (w *world) awaitRest() {
	for start := time.Now(); time.Since(start) < patience && !w.isAtRest(); {
		time.Sleep(10 * time.Second)
	}
	time.Sleep(2 * time.Minute)
	synctest.Wait()
}
