// Package inboxtest is the conformance suite for implementations of [inbox.Store] and
// [inbox.State]. It depends only on this module and the standard library:
//
//	func TestStore(t *testing.T) {
//		inboxtest.TestStore(t, func(t *testing.T) inbox.Store { return mystore.New() }, nil)
//	}
//
// It demands what the comments of the interfaces say, and no more. Each optional interface has a case of its own,
// which is skipped if the store lacks it; "go test -v" then shows what a relay cannot do. Crash safety, a full store
// and waiting for slow I/O need tests of their own.
//
// The suite expects sizes to be those of the data that it puts. If [inbox.Hooks] change them, test the inner store.
package inboxtest

import (
	"cmp"
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv/watchdog"
)

// Options describes the implementation under test. A nil *Options is equivalent to the
// zero value.
type Options struct {
	// Clock is the clock used by all stores that open returns. If it is nil, they must use
	// package time: each test case, including its call of open, then runs in its own
	// testing/synctest bubble, and the store's goroutines must have exited when Close returns.
	// A store that cannot run in a bubble, for example because it uses the network, needs a
	// Clock. A call of the store may take up to 10 ms on its clock, for example to gather a batch.
	Clock Clock

	// Reopen closes a store and opens it again on the same data, for TestStore. Leave it nil
	// if the store is not persistent.
	Reopen func(t *testing.T, s inbox.Store) inbox.Store

	// ReopenState is the same for TestState.
	ReopenState func(t *testing.T, s inbox.State) inbox.State

	// Seed seeds the randomized cases, which log their seed so that a run can be repeated.
	// Zero picks a random one.
	Seed uint64

	// SenderBytes declares that the store enforces inbox.Quota.SenderBytes, which is then tested.
	SenderBytes bool

	// Turns declares that the store supports inbox.Turn, which is then tested.
	Turns bool

	// Timeout limits each case, in real time. A store that hangs for longer ends the test program, which prints
	// the stacks of all goroutines. Zero means five minutes.
	Timeout time.Duration
}

// A Clock is a fake clock that the suite advances. It must be safe for concurrent use.
type Clock interface {
	Now() time.Time
	Advance(d time.Duration) // d > 0
}

// bubbleClock is the clock of a testing/synctest bubble.
type bubbleClock struct{}

func (bubbleClock) Now() time.Time          { return time.Now() }
func (bubbleClock) Advance(d time.Duration) { time.Sleep(d) }

// inBubble runs a case with the clock of the options, or else in a bubble.
func (o *Options) inBubble(t *testing.T, name string, run func(*testing.T, Clock)) {
	t.Run(name, func(t *testing.T) {
		watchdog.Start(t, cmp.Or(o.Timeout, watchdog.DefaultLimit), "If the store is only slow, raise Options.Timeout.")
		if o.Clock != nil {
			run(t, o.Clock)
			return
		}
		synctest.Test(t, func(t *testing.T) { run(t, bubbleClock{}) })
	})
}

func (o *Options) rand(t *testing.T) *rand.Rand {
	seed := o.Seed
	if seed == 0 {
		seed = rand.Uint64()
	}
	t.Logf("Options.Seed to repeat this run: %#x", seed)
	return rand.New(rand.NewPCG(seed, seed))
}

// TestStore runs the conformance tests for [inbox.Store] as subtests of t. open must
// return a new, empty store with a capacity of at least 64 MiB. TestStore closes it.
func TestStore(t *testing.T, open func(*testing.T) inbox.Store, o *Options) {
	if o == nil {
		o = new(Options)
	}
	for _, c := range slices.Concat(storeCases, optionalCases) {
		o.inBubble(t, c.name, func(t *testing.T, clock Clock) {
			r := &rig{T: t, clock: clock, s: open(t), o: o}
			defer func() { r.check(r.s.Close()) }()
			r.tick = clock.Now()
			c.run(r)
		})
	}
}

// TestState runs the conformance tests for [inbox.State] as subtests of t. open must
// return a new, empty store with a capacity of at least 64 MiB. TestState closes it.
func TestState(t *testing.T, open func(*testing.T) inbox.State, o *Options) {
	if o == nil {
		o = new(Options)
	}
	for _, c := range stateCases {
		o.inBubble(t, c.name, func(t *testing.T, _ Clock) {
			r := &stateRig{T: t, s: open(t), o: o}
			defer func() { r.check(r.s.Close()) }()
			c.run(r)
		})
	}
}
