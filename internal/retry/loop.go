package retry

import (
	"context"
	"time"
)

// A Result describes how an attempt to connect, or the connection that it made, has ended.
type Result struct {
	Err   error
	Final bool // no further attempt is made

	// Connected is when the connection began, or zero if there was none. A connection that
	// lasted resets the backoff.
	Connected time.Time

	// RetryAfter is the delay that the server asked for. It applies if it exceeds the backoff.
	RetryAfter time.Duration
}

// Stop returns the Result that ends a Loop with err, which may be nil.
func Stop(err error) Result { return Result{Err: err, Final: true} }

// A Loop reconnects with backoff. It belongs to one goroutine, and keeps counting attempts from
// one call to the next.
type Loop struct {
	Backoff Backoff

	// OnRetry, if not nil, is called before each wait with the error and the delay.
	OnRetry func(err error, delay time.Duration)
}

// Run calls attempt until its Result is final, and returns that Result's error. If ctx is done
// during a wait, it returns ctx.Err().
func (l *Loop) Run(ctx context.Context, attempt func() Result) error {
	for {
		r := attempt()
		if r.Final {
			return r.Err
		}
		if err := l.Wait(ctx, r); err != nil {
			return err
		}
	}
}

// Wait waits as Run does after r, for a caller that uses the connection outside of Run. It
// returns ctx.Err() if ctx is done first.
func (l *Loop) Wait(ctx context.Context, r Result) error {
	if !r.Connected.IsZero() {
		l.Backoff.ResetIfStable(r.Connected)
	}
	delay := max(l.Backoff.Next(), r.RetryAfter)
	if l.OnRetry != nil {
		l.OnRetry(r.Err, delay)
	}
	if !Sleep(ctx, delay) {
		return ctx.Err()
	}
	return nil
}
