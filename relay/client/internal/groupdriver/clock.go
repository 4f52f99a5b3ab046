package groupdriver

import (
	"sync/atomic"
	"time"
)

// A Clock continues the time that a relay has told, however the local clock is set meanwhile.
type Clock struct {
	local   func() time.Time
	reading atomic.Pointer[clockReading]
}

type clockReading struct {
	millis int64
	at     time.Time // monotonic
}

func (c *Clock) set(millis int64) {
	if millis > 0 {
		c.reading.Store(&clockReading{millis, time.Now()})
	}
}

// millis returns the relay's time, or zero if no relay has told it.
func (c *Clock) millis() int64 {
	if r := c.reading.Load(); r != nil {
		return r.millis + time.Since(r.at).Milliseconds()
	}
	return 0
}

// Now returns the relay's time, or the local one if no relay has told it.
func (c *Clock) Now() time.Time {
	if millis := c.millis(); millis > 0 {
		return time.UnixMilli(millis)
	}
	return c.local()
}

// latest returns the latest time that it may be, so that a roster that the relay accepts is not refused.
func (c *Clock) latest() time.Time {
	return time.UnixMilli(max(c.local().UnixMilli(), c.millis())).Add(time.Minute)
}
