package retry

import (
	"context"
	"time"
)

// OutageBackoff makes about eight attempts in the first minute, so that many clients do not overwhelm a
// database that is trying to recover.
var OutageBackoff = Backoff{Min: time.Second, Max: 30 * time.Second, Jitter: HalfJitter}

// A Policy says which failures are worth another attempt, and for how long. The zero Policy repeats nothing.
type Policy struct {
	// Timeout limits the sum of the pauses in one Outage. Other time does not count, such as that spent offline.
	Timeout time.Duration

	IsTemporary func(error) bool
}

// An Outage counts the failures of one operation since it last succeeded. Assign the zero value after a success.
type Outage struct {
	failures int
	paused   time.Duration
}

// Ongoing reports whether there has been a failure.
func (o *Outage) Ongoing() bool { return o.failures > 0 }

// Covers reports whether err is a failure that p repeats.
func (p Policy) Covers(err error) bool { return err != nil && p.Timeout > 0 && p.IsTemporary(err) }

// Next counts a failure, and returns the pause before the next attempt. ok is false if there should be none.
func (p Policy) Next(o *Outage, err error) (pause time.Duration, ok bool) {
	if !p.Covers(err) || o.paused >= p.Timeout {
		return 0, false
	}
	pause = min(OutageBackoff.Delay(o.failures), p.Timeout-o.paused)
	o.failures++
	o.paused += pause
	return pause, true
}

// Do calls attempt until it succeeds or p gives up, and returns its last result or ctx.Err(). A pause is cut
// short when wake is closed.
func (p Policy) Do(ctx context.Context, o *Outage, wake <-chan struct{}, attempt func() error) error {
	for {
		err := attempt()
		pause, ok := p.Next(o, err)
		if !ok {
			return err
		}
		select {
		case <-time.After(pause):
		case <-wake:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
