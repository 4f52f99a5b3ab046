package protocol

import "time"

const (
	initialWindow = 32 << 10
	minWindow     = 8 << 10
	windowStep    = 16 << 10 // growth per round trip after a loss

	// maxQueueDelay is how much a channel may lengthen round trips before it slows down.
	maxQueueDelay = 500 * time.Millisecond

	firstProbeDelay = time.Second // before any round trip has been measured
	minProbeDelay   = 200 * time.Millisecond
	maxProbeDelay   = 10 * time.Second
)

// congestion decides how many bytes may be in flight, and when an answer is overdue (spec channel.md,
// "Loss").
type congestion struct {
	window int
	lossy  bool // data has been lost, so the window grows slowly

	throttled bool // only minWindow of the window may be used

	// competing is the size of the letters in flight on the same connection. A link serves bytes in
	// order, so a smaller window would get less than an equal share of it.
	competing int

	measured                     bool
	latestRTT, smoothRTT, minRTT time.Duration
}

// usable returns how many bytes may be in flight now.
func (c *congestion) usable() int {
	if c.throttled {
		return minWindow
	}
	return c.window
}

func (c *congestion) measure(rtt time.Duration) {
	if !c.measured {
		c.measured, c.smoothRTT, c.minRTT = true, rtt, rtt
	}
	c.latestRTT, c.minRTT = rtt, min(c.minRTT, rtt)
	c.smoothRTT += (rtt - c.smoothRTT) / 8
}

// acknowledged adjusts the window after n of the bytes in flight have arrived.
func (c *congestion) acknowledged(n, inFlight int) {
	switch {
	case c.latestRTT > 2*c.minRTT+maxQueueDelay && c.window > c.competing:
		c.window -= n / 2
	case inFlight < c.window/2: // this shows nothing about a larger window
	case c.lossy:
		c.window += int(windowStep * int64(n) / int64(c.window))
	default:
		c.window += n
	}
	c.window = min(max(c.window, minWindow), bufferSize)
}

func (c *congestion) lost() { c.window, c.lossy = max(c.window/2, minWindow), true }

// probeDelay returns how long to wait for an answer after the given number of probes in vain.
func (c *congestion) probeDelay(probes int) time.Duration {
	delay := firstProbeDelay
	if c.measured {
		delay = 2*c.smoothRTT + minProbeDelay
	}
	return min(delay<<min(probes, 8), maxProbeDelay)
}
