package admit

import (
	"runtime"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/internal/memlimit"
)

// A Tier is a load level. See relay.Tier.
type Tier int32

const (
	Normal Tier = iota
	Degraded
	Overloaded
)

// A tier is entered at its up thresholds, and left below its down thresholds.
var thresholds = [...]struct {
	memoryUp, memoryDown float64       // fraction of the memory limit
	delayUp, delayDown   time.Duration // lateness of a timer
}{
	Degraded:   {0.75, 0.70, 100 * time.Millisecond, 50 * time.Millisecond},
	Overloaded: {0.90, 0.85, time.Second, 500 * time.Millisecond},
}

// collectInterval is the minimum time between forced garbage collections.
const collectInterval = 5 * time.Second

// A LoadMonitor derives the tier from memory use and timer latency. Tier may be called from any
// goroutine, the other methods only from one at a time.
type LoadMonitor struct {
	MemoryLimit int64
	Changed     func(from, to Tier, memory float64, delay time.Duration)

	tier      atomic.Int32
	lastDelay time.Duration
	collected time.Time
}

// Tier returns the current tier.
func (m *LoadMonitor) Tier() Tier { return Tier(m.tier.Load()) }

// Sample measures the memory in use and updates the tier. delay is how late the call is.
func (m *LoadMonitor) Sample(delay time.Duration) {
	sustained := min(m.lastDelay, delay) // one late timer is an accident, two in a row are load
	m.lastDelay = delay
	m.Update(m.memoryInUse(), sustained)
}

// Update sets the tier that follows from the fraction of memory in use and the delay of timers.
func (m *LoadMonitor) Update(memory float64, delay time.Duration) {
	from := m.Tier()
	if to := nextTier(from, memory, delay); to != from {
		m.tier.Store(int32(to))
		m.Changed(from, to, memory, delay)
	}
}

func nextTier(current Tier, memory float64, delay time.Duration) Tier {
	for t := Overloaded; t > Normal; t-- {
		maxMemory, maxDelay := thresholds[t].memoryUp, thresholds[t].delayUp
		if current >= t {
			maxMemory, maxDelay = thresholds[t].memoryDown, thresholds[t].delayDown
		}
		if memory >= maxMemory || delay >= maxDelay {
			return t
		}
	}
	return Normal
}

// memoryInUse returns the fraction of the memory limit that is in use. The figure dates from
// the last garbage collection, and a relay that refuses logins may not have another for
// minutes, so a figure high enough for that is refreshed.
func (m *LoadMonitor) memoryInUse() float64 {
	fraction := func() float64 { return float64(memlimit.Used()) / float64(m.MemoryLimit) }
	if f := fraction(); f < thresholds[Overloaded].memoryDown || time.Since(m.collected) < collectInterval {
		return f
	}
	runtime.GC()
	m.collected = time.Now()
	return fraction()
}
