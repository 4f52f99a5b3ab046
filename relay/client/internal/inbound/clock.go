package inbound

import "time"

// IsLate reports whether there is a deadline, and now has reached it.
func IsLate(deadline, now time.Time) bool { return !deadline.IsZero() && !now.Before(deadline) }

// A clock tells the later of the local time and the relay's.
type clock struct {
	local    func() time.Time
	awaited  bool      // letters may be arriving, but the relay has not told its time on this connection
	reported time.Time // zero if the relay tells none
	heardAt  time.Time // only its monotonic reading counts, since the local clock may be corrected later
}

// learn records the relay's time in ms, or zero.
func (c *clock) learn(millis int64) {
	*c = clock{local: c.local, heardAt: time.Now()}
	if millis > 0 {
		c.reported = time.UnixMilli(millis)
	}
}

func (c *clock) now() time.Time {
	local := c.local()
	relay := c.reported.Add(time.Since(c.heardAt))
	if !c.reported.IsZero() && relay.After(local) {
		return relay
	}
	return local
}
