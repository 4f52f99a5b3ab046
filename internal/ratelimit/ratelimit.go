// Package ratelimit limits events by their source, in bounded memory and without allocating for
// each event. It has no clock: times are durations since a start that the caller chooses.
//
// For a single limit off the hot path, use golang.org/x/time/rate.
package ratelimit

import (
	"sync"
	"time"
)

// A Rate describes a token bucket.
type Rate struct {
	Interval time.Duration // between two tokens; must be positive
	Depth    time.Duration // in which an empty bucket fills, so it holds Depth/Interval tokens
}

// maxDepth is about 70 years, and keeps sums of times from overflowing.
const maxDepth = 1 << 61

// PerSecond returns the Rate for a positive number of tokens per second and a capacity of burst
// tokens. The resolution is one nanosecond.
func PerSecond(tokens float64, burst int) Rate {
	n := time.Duration(min(max(int64(burst), 0), maxDepth))
	interval := time.Duration(max(1, min(float64(time.Second)/tokens, float64(maxDepth/max(n, 1)))))
	return Rate{Interval: interval, Depth: n * interval}
}

// A Bucket is a token bucket, represented by the time at which it will be full again. The zero
// value is full. It is not safe for concurrent use.
type Bucket time.Duration

// Take removes up to n tokens and returns their number.
func (b *Bucket) Take(n int, r Rate, now time.Duration) int {
	full := max(time.Duration(*b), now)
	n = int(min(int64(n), max(0, int64((now+r.Depth-full)/r.Interval))))
	*b = Bucket(full + time.Duration(n)*r.Interval)
	return n
}

// Return puts back n of the tokens that were just taken.
func (b *Bucket) Return(n int, r Rate) { *b -= Bucket(time.Duration(n) * r.Interval) }

// Wait returns the time until a token can be taken from an empty bucket.
func (b *Bucket) Wait(r Rate, now time.Duration) time.Duration {
	return time.Duration(*b) + r.Interval - r.Depth - now
}

// Overflow says what a Limiter does when it sees more sources than it has room for.
type Overflow uint8

const (
	// AllowNew keeps limiting the known sources and lets the others pass. It suits sources that can
	// be forged: a flood of them can neither lock everybody out nor refill a known source's bucket.
	AllowNew Overflow = iota

	// ForgetOld limits every source, and refills the buckets of those not seen for longest.
	ForgetOld
)

// A Limiter has a bucket for each source. It is safe for concurrent use.
//
// A bucket that has not been used for Rate.Depth is full, and as good as none. So there are two
// tables, for the current period of that length and the one before, and older buckets are dropped.
type Limiter[Source comparable] struct {
	rate     Rate
	capacity int
	overflow Overflow

	mu                sync.Mutex
	current, previous map[Source]Bucket
	began             time.Duration // the current period
}

// New returns a Limiter with room for capacity sources in each of its two tables.
func New[Source comparable](r Rate, capacity int, overflow Overflow) *Limiter[Source] {
	return &Limiter[Source]{
		rate: r, capacity: capacity, overflow: overflow,
		current: make(map[Source]Bucket), previous: make(map[Source]Bucket),
	}
}

// Allow takes one token from the bucket of a source, and reports whether there was one.
func (l *Limiter[Source]) Allow(source Source, now time.Duration) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if now-l.began >= l.rate.Depth || l.overflow == ForgetOld && len(l.current) >= l.capacity {
		l.current, l.previous = l.previous, l.current
		clear(l.current)
		l.began = now
	}
	b, ok := l.current[source]
	if !ok {
		if len(l.current) >= l.capacity {
			return true
		}
		b = l.previous[source]
	}
	allowed := b.Take(1, l.rate, now) == 1
	l.current[source] = b
	return allowed
}
