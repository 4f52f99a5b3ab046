// Package sim has the parts that the seeded simulations of letters and of groups share: dice, a journal, and relays, links and
// stores that fail. They are used inside a synctest bubble.
package sim

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"

	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/watchdog"
)

// RunSeed runs a simulation as a subtest, in a bubble. If it fails, RunSeed prints how to repeat it in the package with
// the given path.
func RunSeed(t *testing.T, path string, seed uint64, simulate func(*testing.T)) {
	name := t.Name()
	t.Run(fmt.Sprint(seed), func(t *testing.T) {
		t.Setenv("TEST_SEED", fmt.Sprint(seed))
		testenv.SeedBackoff(t)
		watchdog.Start(t, watchdog.DefaultLimit, "A goroutine that waits for a mutex stops the clock of a bubble.")
		defer func() {
			if t.Failed() {
				t.Logf("to repeat: TEST_SEED=%d go test -tags long %s -run %s -seeds 1 -trace", seed, path, name)
			}
		}()
		synctest.Test(t, simulate)
	})
}

// Dice make the choices of one goroutine.
type Dice struct{ *rand.Rand }

// NewDice returns the dice of a seed.
func NewDice(seed uint64) Dice { return Dice{rand.New(rand.NewPCG(seed, 0))} }

// Split returns dice for another goroutine.
func (d Dice) Split() Dice { return NewDice(d.Uint64()) }

// OneIn returns true with a chance of one in n.
func (d Dice) OneIn(n int) bool { return d.IntN(n) == 0 }

// Pick returns one of the choices.
func Pick[T any](d Dice, choices ...T) T { return choices[d.IntN(len(choices))] }
