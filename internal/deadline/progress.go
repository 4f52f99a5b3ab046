package deadline

import (
	"math"
	"time"
)

// minRate is the lowest rate of a connection that counts as progress, in bytes per second. It
// lets several connections share 64 kbit/s.
const minRate = 1 << 10

// TransferTime returns how long n bytes take at the minimum rate.
func TransferTime(n int64) time.Duration { return time.Duration(n) * (time.Second / minRate) }

// Stretch returns how long to wait for a peer that may first have to read up to buffered bytes.
// Kernels and proxies accept megabytes and then report no progress until much of that has
// drained, so the peer gets the timeout once more for every 64 KiB, up to 24 times in all.
func Stretch(timeout time.Duration, buffered int64) time.Duration {
	const step, maxFactor = 64 << 10, 24
	if timeout > math.MaxInt64/(2*maxFactor) {
		return timeout
	}
	return timeout * time.Duration(min(1+max(buffered, 0)/step, maxFactor))
}

// Progress returns the counters of conn if it is a transport.Progresser, and otherwise zeros.
func Progress(conn any) (read, written int64) {
	if p, ok := conn.(interface{ Progress() (int64, int64) }); ok {
		return p.Progress()
	}
	return 0, 0
}

// ForWrite returns the deadline for the next write to conn.
func ForWrite(conn any, timeout time.Duration) time.Time {
	_, written := Progress(conn)
	return time.Now().Add(Stretch(timeout, written))
}

// A Budget is the time that a reader may still wait for a message. Waiting spends it, and
// bytes refill it at the minimum rate. Begin must be called first.
type Budget struct {
	Timeout time.Duration // the time that each message starts with
	left    time.Duration
}

// Begin starts a message.
func (b *Budget) Begin() { b.left = max(b.left, b.Timeout) }

// Left returns the remaining time, which is not positive if the peer is too slow.
func (b *Budget) Left() time.Duration { return b.left }

// Record accounts for n bytes that arrived after a wait. A fast start saves up no more than a
// minute, so a peer that stalls is noticed.
func (b *Budget) Record(n int, waited time.Duration) {
	b.left -= waited
	b.left += min(TransferTime(int64(n)), max(b.Timeout, time.Minute)-b.left)
}

// MaxTransit is the longest time that data is assumed to be on its way.
const MaxTransit = time.Hour

// A Transit estimates when the data sent so far will have arrived at the minimum rate. The zero
// value has nothing on its way.
type Transit struct{ arrival time.Time }

// Add records that n bytes were sent.
func (t *Transit) Add(now time.Time, n int64) {
	t.arrival = now.Add(min(t.Left(now)+TransferTime(n), MaxTransit))
}

// Left returns the time until everything has arrived.
func (t *Transit) Left(now time.Time) time.Duration { return max(t.arrival.Sub(now), 0) }
