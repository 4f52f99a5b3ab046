package admit

import (
	"time"

	"golang.org/x/time/rate"
)

// A Tab takes tokens from a bucket for many messages that arrived at the same time. It reads the bucket
// once and updates it once, which is much cheaper than asking it for each message. Nobody else may take
// tokens from the bucket until the tab is settled. The zero value is a settled tab.
type Tab struct {
	bucket    *rate.Limiter
	available float64
	taken     int
}

// Take reports whether the bucket has n more tokens, and takes them if so. A nil bucket always has. If it
// returns false, the tab is settled.
func (t *Tab) Take(bucket *rate.Limiter, now time.Time, n int) bool {
	return bucket == nil || t.take(bucket, now, n)
}

func (t *Tab) take(bucket *rate.Limiter, now time.Time, n int) bool {
	if t.bucket != bucket {
		t.Settle(now)
		t.bucket, t.available = bucket, bucket.TokensAt(now)
	}
	if float64(t.taken+n) <= t.available {
		t.taken += n
		return true
	}
	t.Settle(now)
	return false
}

// Settle removes from the bucket what has been taken.
func (t *Tab) Settle(now time.Time) {
	if t.taken > 0 {
		t.bucket.ReserveN(now, t.taken)
	}
	*t = Tab{}
}
