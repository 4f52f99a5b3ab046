package sendq

import (
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/relay/internal/ledger"
)

// However the queues are divided among goroutines, all have been written when Release returns.
func TestReleaseFlushesEveryQueue(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(3))
	for _, n := range []int{1, 2 * minQueuesPerGoroutine, 5*minQueuesPerGoroutine + 1} {
		var flusher Flusher
		flusher.Hold()
		var queues []*fixture
		for range n {
			f := newFixture(Options{})
			require.Equal(t, NeedsFlush, f.send("1"))
			flusher.Schedule(&f.Queue)
			queues = append(queues, f)
		}
		flusher.Release()
		for _, f := range queues {
			require.EqualValues(t, 1, f.counts.Count(ledger.Delivered))
		}
	}
}
