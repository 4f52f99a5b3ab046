package inboxtest

import "time"

// How far a store may round a time. See inbox.Entry.
const (
	mayBeEarlier = time.Millisecond
	mayBeLater   = time.Microsecond
)

// distantFuture is the time from which on a store need not keep times apart.
var distantFuture = time.Date(2201, 1, 1, 0, 0, 0, 0, time.UTC)

// sameTime reports whether a store may return got for want.
func sameTime(got, want time.Time) bool {
	switch {
	case want.IsZero():
		return got.IsZero()
	case !want.Before(distantFuture):
		return !got.Before(distantFuture)
	}
	return !got.Before(want.Add(-mayBeEarlier)) && !got.After(want.Add(mayBeLater))
}

// advanceTo moves the clock to t, unless it has passed that time.
func (r *rig) advanceTo(t time.Time) {
	if d := t.Sub(r.clock.Now()); d > 0 {
		r.clock.Advance(d)
	}
}

// pass moves the clock to where every store has reached t, however it has rounded it.
func (r *rig) pass(t time.Time) { r.advanceTo(t.Add(mayBeLater)) }

// The randomized cases call the store shortly after ticks that are a step apart, and let entries and leases end
// halfway between ticks. So neither rounding nor the time that calls take decides a result.
const step = 10 * time.Second

func (r *rig) nextTick() {
	r.tick = r.tick.Add(step)
	r.advanceTo(r.tick)
}

// afterTicks returns a time that is reached between n and n+1 ticks from now. For -1 it is in the past.
func (r *rig) afterTicks(n int) time.Time { return r.tick.Add(time.Duration(n)*step + step/2) }
