//go:build long || medium

package groups

import (
	"flag"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/sim"
)

var (
	seedCount = flag.Uint64("seeds", 0, "how many seeds to run, from TEST_SEED on; the default is 8, or 300 with -long")
	trace     = flag.Bool("trace", false, "print every event, and the logs of relays and clients")
)

func TestMain(m *testing.M) { testenv.Main(m) }

func TestGroups(t *testing.T) {
	count := *seedCount
	if count == 0 && testenv.Quick() {
		count = 8
	} else if count == 0 {
		count = 300
	}
	first, used := testenv.Seed(t), make(tally)
	for i := range count {
		sim.RunSeed(t, "./internal/test/groups", first+i, func(t *testing.T) {
			w := newWorld(t, first+i)
			defer w.stop()
			w.start()
			w.causeFaults()
			w.awaitRest()
			w.postOnceMore()
			w.awaitRest()
			w.readRetainedValues()
			w.judge(used)
		})
	}
	t.Log(used)
}

// patience is how long everything may take once the faults have stopped.
const patience = time.Hour

// awaitRest waits until nothing is left to wait for.
func (w *world) awaitRest() {
	for start := time.Now(); time.Since(start) < patience; {
		time.Sleep(time.Minute)
		synctest.Wait()
		if w.isAtRest() {
			return
		}
	}
}
