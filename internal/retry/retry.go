// Package retry has the reconnect loop of all clients, and the exponential backoff that it and
// other retries use. Callers decide which errors are worth another attempt.
package retry

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"time"
)

// ErrDeliberate is wrapped by the reason for a reconnect that a client has chosen, and that is no fault.
var ErrDeliberate = errors.New("logging in again")

// A Jitter says how much of a delay is random. Random delays keep clients that lost their
// server together from returning together.
type Jitter uint8

// Kinds of jitter, for a delay whose upper bound is d.
const (
	FullJitter Jitter = iota // between 0 and d
	HalfJitter               // between d/2 and d
	NoJitter                 // exactly d
)

// A Backoff is an exponential backoff. The upper bound of its delays starts at Min and doubles
// up to Max. Delay is safe for concurrent use. Next and ResetIfStable count attempts, and
// belong to one goroutine.
type Backoff struct {
	Min, Max time.Duration
	Jitter   Jitter

	// Stable is how long a connection must last for ResetIfStable to start over. Zero means Max.
	Stable time.Duration

	attempt int
}

// Random returns a duration in [0, limit). Only tests replace it.
var Random = rand.N[time.Duration]

// Delay returns the delay before retry n, counted from 0. A negative n counts as 0.
func (b Backoff) Delay(n int) time.Duration {
	limit := b.Max
	if n = max(n, 0); b.Min <= b.Max>>n {
		limit = b.Min << n
	}
	switch {
	case limit <= 0:
		return 0
	case b.Jitter == FullJitter:
		return Random(limit)
	case b.Jitter == HalfJitter:
		return limit/2 + Random(limit/2+1)
	}
	return limit
}

// Next returns the delay before the next retry, and counts that retry.
func (b *Backoff) Next() time.Duration {
	b.attempt++
	return b.Delay(b.attempt - 1)
}

// IsStable reports whether a connection that began at the given time has lasted long enough to
// reset the backoff.
func (b Backoff) IsStable(began time.Time) bool { return time.Since(began) >= cmp.Or(b.Stable, b.Max) }

// ResetIfStable starts over at Min if IsStable holds, and reports whether it does.
func (b *Backoff) ResetIfStable(began time.Time) bool {
	if !b.IsStable(began) {
		return false
	}
	b.attempt = 0
	return true
}

// Sleep waits for d and returns true, or returns false as soon as ctx is done.
func Sleep(ctx context.Context, d time.Duration) bool {
	if d <= 0 { // a timer that is already due can crash the race detector under synctest
		return ctx.Err() == nil
	}
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
		return true
	case <-ctx.Done():
		return false
	}
}
