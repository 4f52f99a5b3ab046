//go:build long || medium

package sweep

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/internal/testenv/faulty"
)

// These modes are in addition to those that the stores know.
const (
	forAWhile  faulty.Mode = "5s"       // so do all calls of that method during the outage
	hangs      faulty.Mode = "hang"     // a hook returns only when the relay has stopped waiting for it
	everything faulty.Mode = "database" // all stores and hooks of the same owner fail during the outage
)

const outage = 5 * time.Second

// A call is named so that it keeps its name when unrelated goroutines run in another order.
type call struct {
	step string
	faulty.Site
	number int // among those of the step and the site, from 1
}

// A fault is one case of the sweep. With the zero fault, nothing fails.
type fault struct {
	call
	mode faulty.Mode
}

func (f fault) String() string {
	parts := []string{f.step, f.Owner, f.Method, f.Detail, fmt.Sprint(f.number), string(f.mode)}
	return strings.Join(slices.DeleteFunc(parts, func(part string) bool { return part == "" }), ",")
}

// An injector sees all calls of one run, and causes its fault. It is safe for concurrent use.
type injector struct {
	fault fault

	mu       sync.Mutex
	step     string // empty while calls are not numbered
	counts   map[faulty.Site]int
	possible []fault   // for the calls so far
	began    time.Time // zero until the fault has happened
	failures int
	down     []string // the relay's stores that fail until further notice, such as "State"
	passed   bool     // another put has begun before a late failure was reported
}

func (in *injector) beginStep(name string) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.step = name
	in.counts = make(map[faulty.Site]int)
}

// setDown replaces the list of stores that are down.
func (in *injector) setDown(stores ...string) {
	in.mu.Lock()
	defer in.mu.Unlock()
	in.down = stores
}

// failed returns how many calls have failed so far.
func (in *injector) failed() int {
	in.mu.Lock()
	defer in.mu.Unlock()
	return in.failures
}

// Enter implements faulty.Injector.
func (in *injector) Enter(s faulty.Site, special ...faulty.Mode) faulty.Mode {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.step != "" {
		in.counts[s]++
		c := call{in.step, s, in.counts[s]}
		if in.fault.mode == faulty.Works {
			for _, m := range append(special, faulty.Once, forAWhile, everything) {
				in.possible = append(in.possible, fault{c, m})
			}
		}
		if c == in.fault.call {
			in.began = time.Now()
			in.failures++
			if slices.Contains(special, in.fault.mode) {
				return in.fault.mode
			}
			return faulty.Once
		}
	}
	if in.fault.mode == faulty.Late && s == in.fault.Site && time.Since(in.began) < faulty.Lateness {
		in.passed = true
	}
	isAffected := in.fault.mode == everything || in.fault.mode == forAWhile && s.Method == in.fault.Method
	isInOutage := isAffected && s.Owner == in.fault.Owner && time.Since(in.began) < outage
	store, _, _ := strings.Cut(s.Method, ".")
	if isInOutage || slices.Contains(in.down, store) {
		in.failures++
		return faulty.Once
	}
	return faulty.Works
}

// overtaken returns how many messages the fault has put out of order, so that nothing could save them.
func (in *injector) overtaken() int {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.passed {
		return 1
	}
	return 0
}
