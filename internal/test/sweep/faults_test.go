//go:build long || medium

package sweep

import (
	"errors"
	"fmt"
	"iter"
	"slices"
	"strings"
	"sync"
	"time"
)

var errInjected = errors.New("injected failure")

// A mode is a way in which a call fails.
type mode string

const (
	works       mode = ""
	once        mode = "once"
	forAWhile   mode = "5s"       // so do all calls of that method during the outage
	afterEffect mode = "effect"   // it takes effect, or a loop yields its first item, and then it reports an error
	late        mode = "late"     // a put reports its failure when later ones have succeeded
	hangs       mode = "hang"     // a hook returns only when the relay has stopped waiting for it
	everything  mode = "database" // all stores and hooks of the same owner fail during the outage
)

const (
	outage   = 5 * time.Second
	lateness = time.Millisecond
)

// A site is a kind of call.
type site struct {
	owner  string // "relay", or the name of a person
	method string // such as "Store.Put"
	detail string // the bucket or the realm, if any
}

// A call is named so that it keeps its name when unrelated goroutines run in another order.
type call struct {
	step string
	site
	number int // among those of the step and the site, from 1
}

// A fault is one case of the sweep. With the zero fault, nothing fails.
type fault struct {
	call
	mode mode
}

func (f fault) String() string {
	parts := []string{f.step, f.owner, f.method, f.detail, fmt.Sprint(f.number), string(f.mode)}
	return strings.Join(slices.DeleteFunc(parts, func(part string) bool { return part == "" }), ",")
}

// An injector sees all calls of one run, and causes its fault. It is safe for concurrent use.
type injector struct {
	fault fault

	mu       sync.Mutex
	step     string // empty while calls are not numbered
	counts   map[site]int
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
	in.counts = make(map[site]int)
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

// enter returns how a call fails: once, not at all, or in one of the special modes that it supports.
func (in *injector) enter(s site, special ...mode) mode {
	in.mu.Lock()
	defer in.mu.Unlock()
	if in.step != "" {
		in.counts[s]++
		c := call{in.step, s, in.counts[s]}
		if in.fault.mode == works {
			for _, m := range append(special, once, forAWhile, everything) {
				in.possible = append(in.possible, fault{c, m})
			}
		}
		if c == in.fault.call {
			in.began = time.Now()
			in.failures++
			if slices.Contains(special, in.fault.mode) {
				return in.fault.mode
			}
			return once
		}
	}
	if in.fault.mode == late && s == in.fault.site && time.Since(in.began) < lateness {
		in.passed = true
	}
	isAffected := in.fault.mode == everything || in.fault.mode == forAWhile && s.method == in.fault.method
	isInOutage := isAffected && s.owner == in.fault.owner && time.Since(in.began) < outage
	store, _, _ := strings.Cut(s.method, ".")
	if isInOutage || slices.Contains(in.down, store) {
		in.failures++
		return once
	}
	return works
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

// fails is for a call that has no effect.
func (in *injector) fails(s site) bool { return in.enter(s) != works }

// write is for a call that has an effect.
func (in *injector) write(s site, effect func() error) error {
	switch in.enter(s, afterEffect) {
	case works:
		return effect()
	case afterEffect:
		_ = effect()
	}
	return errInjected
}

// loop is for a call that yields items.
func loop[T any](in *injector, s site, items iter.Seq2[T, error]) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		var special []mode
		for range items { // an empty loop can fail only at its start
			special = []mode{afterEffect}
			break
		}
		switch in.enter(s, special...) {
		case works:
			items(yield)
			return
		case afterEffect:
			for item, err := range items {
				if !yield(item, err) {
					return
				}
				break
			}
		}
		var none T
		yield(none, errInjected)
	}
}
