package stream

import (
	"errors"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/internal/deadline"
)

// Errors of Fill for a message that arrives too slowly.
var (
	ErrSlow       = errors.New("message takes too long")
	ErrSlowMemory = errors.New("too many slow messages at a time")
)

// smallMessage is how much of a slow message is exempt from the memory budget, so that peers
// who exhaust the budget cannot hold up small messages.
const smallMessage = 64 << 10

// A messageTimer bounds the time and memory of a partly received message. Only time spent
// waiting in Fill counts. It belongs to the holder of the right to read.
type messageTimer struct {
	budget    deadline.Budget
	slowBytes *atomic.Int64 // held by the slow messages of all connections
	slowLimit int64

	running  bool
	unit     uint64 // Buffer.Units when the message began
	waited   time.Duration
	received int64
	charged  int64 // the part of slowBytes that is this message's
}

// defaultSlowLimit is 256 MiB, or a quarter of the process's memory limit if that is less.
var defaultSlowLimit = sync.OnceValue(func() int64 { return min(256<<20, debug.SetMemoryLimit(-1)/4) })

// next returns how long to wait for more of the message before calling next again.
func (t *messageTimer) next(in *Buffer) (time.Duration, error) {
	if !t.running || t.unit != in.Units {
		t.stop()
		t.running, t.unit, t.waited, t.received = true, in.Units, 0, 0
		t.budget.Begin()
	} else {
		t.budget.Record(-in.Padding, 0)
	}
	in.Padding = 0
	left := t.budget.Left()
	switch {
	case left <= 0:
		return 0, ErrSlow
	case t.waited < t.budget.Timeout:
		return min(left, t.budget.Timeout-t.waited), nil
	}
	if more := t.received - smallMessage - t.charged; more > 0 {
		t.charged += more
		if t.slowBytes.Add(more) > t.slowLimit {
			t.stop()
			return 0, ErrSlowMemory
		}
	}
	return left, nil
}

// record accounts for n bytes that arrived after a wait.
func (t *messageTimer) record(n int, waited time.Duration) {
	t.budget.Record(n, waited)
	t.waited += waited
	t.received += int64(n)
}

// stop ends the message and returns its memory to the budget.
func (t *messageTimer) stop() {
	if t.charged > 0 {
		t.slowBytes.Add(-t.charged)
	}
	t.running, t.charged = false, 0
}
