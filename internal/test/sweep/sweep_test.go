//go:build long || medium

package sweep

import (
	"bytes"
	"context"
	"crypto/sha256"
	"flag"
	"fmt"
	"maps"
	"reflect"
	"regexp"
	"runtime/debug"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/sotto-relay/sotto/blob"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/race"
	"github.com/sotto-relay/sotto/relay"
)

var only = flag.String("case", "", "have TestSweep run only the cases that match this regular expression; -v adds their logs")

const sampleSize = 12

func TestMain(m *testing.M) {
	debug.SetGCPercent(400) // each run has a small heap
	testenv.Main(m)
}

func TestSample(t *testing.T) {
	faults := possibleFaults(t)
	checkCoverage(t, faults)
	runEach(t, singly(shuffled(t, faults)[:sampleSize]))
}

// TestEverySite makes one call of each site fail in each mode, except for the slow ones. The seed chooses the call.
func TestEverySite(t *testing.T) {
	testenv.Long(t)
	if race.Enabled {
		t.Skip("the race detector gets only the sample")
	}
	candidates := make(map[fault][]fault) // the keys have no step and number
	for _, f := range shuffled(t, possibleFaults(t)) {
		if f.mode != everything && f.mode != hangs {
			kind := fault{call{Site: f.Site}, f.mode}
			candidates[kind] = append(candidates[kind], f)
		}
	}
	t.Logf("%d cases", len(candidates))
	runEach(t, slices.Collect(maps.Values(candidates)))
}

func TestSweep(t *testing.T) {
	if *only == "" && testenv.Quick() {
		t.Skip("needs -case, or -long without the race detector")
	}
	selected := regexp.MustCompile(*only)
	faults := slices.DeleteFunc(possibleFaults(t), func(f fault) bool { return !selected.MatchString(f.String()) })
	if len(faults) == 0 {
		t.Fatal("no case matches; some calls are not made in every run, so try -count")
	}
	t.Logf("%d cases", len(faults))
	runEach(t, singly(faults))
}

func run(t *testing.T, f fault) *injector {
	in := &injector{fault: f}
	synctest.Test(t, func(t *testing.T) { runScenario(newWorld(t, in)) })
	return in
}

// possibleFaults runs the scenario without a fault, and returns the ways in which its calls can fail.
func possibleFaults(t *testing.T) []fault {
	faults := run(t, fault{}).possible
	slices.SortFunc(faults, func(a, b fault) int { return strings.Compare(a.String(), b.String()) })
	return faults
}

// shuffled orders faults by a hash with the seed, so that a call which is made only in some runs does not move the others.
func shuffled(t *testing.T, faults []fault) []fault {
	seed := testenv.Seed(t)
	ranks := make(map[fault][]byte)
	for _, f := range faults {
		sum := sha256.Sum256(fmt.Append(nil, seed, f))
		ranks[f] = sum[:]
	}
	return slices.SortedFunc(slices.Values(faults), func(a, b fault) int { return bytes.Compare(ranks[a], ranks[b]) })
}

func singly(faults []fault) [][]fault { return slices.Collect(slices.Chunk(faults, 1)) }

// runEach runs cases in parallel. A case is a list of candidates, and ends with the first whose call is made again.
func runEach(t *testing.T, cases [][]fault) {
	var missed atomic.Int64
	t.Cleanup(func() {
		if n := int(missed.Load()); n > sampleSize+len(cases)/20 {
			t.Errorf("%d of %d calls were not made again; the scenario depends too much on scheduling", n, len(cases))
		}
	})
	for _, candidates := range cases {
		t.Run(candidates[0].String(), func(t *testing.T) {
			t.Parallel()
			var f fault
			t.Cleanup(func() {
				if t.Failed() {
					t.Logf("to repeat: go test -tags long ./internal/test/sweep -v -run Sweep -case '^%s$'", f)
				}
			})
			for _, f = range candidates {
				if run(t, f).failed() > 0 || t.Failed() {
					return
				}
			}
			missed.Add(1)
			t.Skip("the call was not made in this run")
		})
	}
}

// notCalled says why the scenario does not call a method or a hook.
var notCalled = map[string]string{
	"Store.Lease":          "only the mailbox, the mesh and the pools of a cluster lease entries",
	"Store.Release":        "only the mailbox, the mesh and the pools of a cluster lease entries",
	"Store.PutReplacement": "only a full store on disk needs it",
	"Store.Newest":         "only a store on disk that doubts the clock needs it",
	"Store.Extend":         "a store in memory lacks it; relay.TestFailingExtension covers its failures",
	"Store.Close":          "the relay leaves that to the store's owner",
	"State.Close":          "the relay leaves that to the store's owner",
	"ClientState.Close":    "the client leaves that to the store's owner",
	"State.Lock":           "only a cluster has it, whose failures internal/test/cluster covers",
	"State.Watch":          "only a cluster has it, whose failures internal/test/cluster covers",
	"Server.Wake":          "it decides nothing, and nothing waits for it",
}

// checkCoverage fails unless each method and hook that can fail is either called or listed in notCalled.
func checkCoverage(t *testing.T, faults []fault) {
	names := fallibleFunctions()
	for _, name := range names {
		isCalled := slices.ContainsFunc(faults, func(f fault) bool { return f.Method == name })
		if !isCalled && notCalled[name] == "" {
			t.Errorf("no call of %s is made to fail; extend the scenario, or give a reason in notCalled", name)
		}
		if isCalled && notCalled[name] != "" {
			t.Errorf("the scenario calls %s; remove it from notCalled", name)
		}
	}
	for name := range notCalled {
		if !slices.Contains(names, name) {
			t.Errorf("%s does not exist; remove it from notCalled", name)
		}
	}
}

func fallibleFunctions() (names []string) {
	withAllOptions, _ := inbox.As[inbox.Lister](inbox.Wrap(inbox.NewMemory(nil), inbox.Hooks{}))
	for prefix, store := range map[string]reflect.Type{
		"Store.":       reflect.TypeOf(withAllOptions),
		"State.":       reflect.TypeFor[inbox.SharedState](),
		"ClientState.": reflect.TypeFor[inbox.State](),
		"Files.":       reflect.TypeFor[blob.Store](),
	} {
		for method := range store.Methods() {
			if canFail(method.Type) {
				names = append(names, prefix+method.Name)
			}
		}
	}
	for _, hooks := range []reflect.Type{reflect.TypeFor[relay.Policy](), reflect.TypeFor[relay.Server]()} {
		for field := range hooks.Fields() {
			if field.IsExported() && field.Type.Kind() == reflect.Func && canFail(field.Type) {
				names = append(names, hooks.Name()+"."+field.Name)
			}
		}
	}
	return names
}

// canFail reports whether a function takes a context or returns an error.
func canFail(f reflect.Type) bool {
	return slices.Contains(slices.Collect(f.Ins()), reflect.TypeFor[context.Context]()) ||
		slices.Contains(slices.Collect(f.Outs()), reflect.TypeFor[error]())
}
