package relaytest

import "time"

// SkewedClock returns a clock for client.Config.Now that is ahead of the standard one by skew,
// or behind it if skew is negative. It is safe for concurrent use.
func SkewedClock(skew time.Duration) func() time.Time {
	return func() time.Time { return time.Now().Add(skew).Round(0) }
}
