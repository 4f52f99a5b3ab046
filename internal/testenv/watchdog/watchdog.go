// Package watchdog keeps the cases of the conformance suites from running for ever on a faulty implementation.
package watchdog

import (
	"fmt"
	"runtime/debug"
	"testing"
	"time"
)

// DefaultLimit leaves a slow implementation on a busy machine plenty of time.
const DefaultLimit = 5 * time.Minute

// Start ends the program with the stacks of all goroutines unless t finishes within limit. Nothing milder can end a
// test that waits for a mutex. Call it outside a synctest bubble, so that the limit is in real time.
func Start(t *testing.T, limit time.Duration, advice string) {
	timer := time.AfterFunc(limit, func() {
		debug.SetTraceback("all")
		panic(fmt.Sprintf("%s has not finished after %v; the stacks below show where it waits. %s", t.Name(), limit, advice))
	})
	t.Cleanup(func() { timer.Stop() })
}
