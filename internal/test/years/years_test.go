//go:build long || medium

package years

import (
	"flag"
	"fmt"
	"runtime/debug"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/race"
)

var (
	firstSeed = flag.Uint64("seed", 1, "the first seed of TestChosenLives; even ones have a private relay")
	seedCount = flag.Uint64("seeds", 1, "how many seeds TestChosenLives runs")
	yearCount = flag.Int("years", 0, "how long each life of TestChosenLives is")
	uptime    = flag.Int("uptime", 0, "for how many days of each life relays and clients keep running while nothing happens")
	readers   = flag.Bool("readers", false, "make the groups of TestChosenLives read-only")
)

func TestMain(m *testing.M) {
	debug.SetGCPercent(400) // each life has a small heap
	testenv.Main(m)
}

// A life determines a simulation.
type life struct {
	seed   uint64
	years  int
	uptime int // see world.pause

	hasReaders bool
}

// runLives runs first, and the same with the following seeds.
func runLives(t *testing.T, count uint64, first life) {
	for i := range count {
		l := first
		l.seed += i
		t.Run(fmt.Sprint(l.seed), func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, l.run)
		})
	}
}

func (l life) run(t *testing.T) {
	t.Logf("go test -tags long ./internal/test/years -run Chosen -seed %d -years %d -uptime %d -readers=%t",
		l.seed, l.years, l.uptime, l.hasReaders)
	w := newWorld(t, l)
	w.foundGroup()
	for time.Since(w.began) < time.Duration(l.years)*year && !t.Failed() {
		w.takeStep()
	}
	if !t.Failed() {
		w.checkGrowth()
	}
}

func TestShortLives(t *testing.T) { runLives(t, 2, life{seed: testenv.Seed(t), years: 2}) }

func takesDecades(t *testing.T) {
	testenv.Long(t)
	if race.Enabled {
		t.Skip("too slow under the race detector, which has the short lives")
	}
}

func TestDecades(t *testing.T) {
	takesDecades(t)
	seed := testenv.Seed(t)
	count := uint64(2)
	if testenv.Quick() {
		count = 1
	}
	runLives(t, 2*count, life{seed: seed + 11, years: 10})
	runLives(t, count, life{seed: seed + 20, years: 3, uptime: 10})
	runLives(t, count, life{seed: seed + 30, years: 8, hasReaders: true})
}

// These lives have failed before. They keep their steps only as long as the simulation draws the same random numbers.
func TestKeptLives(t *testing.T) {
	takesDecades(t)
	runLives(t, 1, life{seed: 303, years: 7, hasReaders: true}) // the owner fetches a roster that lacks a lasting frame
	runLives(t, 1, life{seed: 75002, years: 10})                // in these two, letters of groups wait at a former relay
	runLives(t, 1, life{seed: 75006, years: 10})
	runLives(t, 1, life{seed: 930009088, years: 5}) // a new device is alone at a restored relay
	runLives(t, 1, life{seed: 39449338, years: 4})  // a newcomer leaves before the owner has read its repeated request
	runLives(t, 1, life{seed: 118, years: 3})       // a request is repeated with the pass of another link

	// A letter is sealed to the card that a guest has published with its pass, from a device that is then lost.
	runLives(t, 1, life{seed: 661263838, years: 2})

	// A restore repeats a late letter whose key has been erased.
	runLives(t, 1, life{seed: 872445570, years: 6, hasReaders: true})

	// Somebody links a device soon after renewing the card, and then stays away.
	runLives(t, 1, life{seed: 449191204, years: 3, uptime: 10})

	// A member's signal that it has left waits for an admin, who is removed meanwhile.
	runLives(t, 1, life{seed: 966417892, years: 8, hasReaders: true})

	// A group's letter waits at its former relay until the recipient has erased its key.
	runLives(t, 1, life{seed: 460744988, years: 3, uptime: 10})
}

func TestMillennium(t *testing.T) {
	if testenv.Quick() {
		t.Skip("needs -long, without the race detector")
	}
	runLives(t, 20, life{seed: 101, years: 50})
	runLives(t, 2, life{seed: 201, years: 10, uptime: 400})
	runLives(t, 4, life{seed: 301, years: 50, hasReaders: true})
}

func TestChosenLives(t *testing.T) {
	if *yearCount == 0 {
		if *firstSeed != 1 {
			t.Fatal("-seed also needs -years")
		}
		t.Skip("needs -years")
	}
	runLives(t, *seedCount, life{seed: *firstSeed, years: *yearCount, uptime: *uptime, hasReaders: *readers})
}
