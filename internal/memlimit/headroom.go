package memlimit

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"sync"
)

const (
	// minHeadroom is how much garbage may accumulate although the live heap is smaller than that.
	minHeadroom = 32 << 20

	// minLive is the heap that the runtime assumes when it applies GOGC to a smaller one.
	minLive = 4 << 20
)

var headroomOnce sync.Once

// KeepHeadroom makes the garbage collector run less often while the heap is small, unless GOGC is set.
// A busy relay with few connections would otherwise collect many times a second. It affects the whole
// process, so only programs call it.
func KeepHeadroom() {
	if os.Getenv("GOGC") == "" {
		headroomOnce.Do(func() { adjustGC(Share(16, minHeadroom)) })
	}
}

// adjustGC sets the collector's target for the live heap, now and after each collection.
func adjustGC(headroom int64) {
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(live)
	debug.SetGCPercent(int(max(100, 100*headroom/max(int64(live[0].Value.Uint64()), minLive))))
	runtime.AddCleanup(new(*byte), adjustGC, headroom)
}
