package retry

import (
	"context"
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"
)

func TestLoopDelays(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const s = time.Second
		start := time.Now()
		var delays []time.Duration
		l := Loop{
			Backoff: Backoff{Min: s, Max: time.Minute, Jitter: NoJitter},
			OnRetry: func(err error, delay time.Duration) {
				require.Equal(t, io.EOF, err)
				delays = append(delays, delay)
			},
		}
		err := l.Run(t.Context(), func() Result {
			return []Result{
				{Err: io.EOF},
				{Err: io.EOF, RetryAfter: 10 * s},
				{Err: io.EOF, RetryAfter: s},
				{Err: io.EOF, Connected: time.Now().Add(-59 * s)},
				{Err: io.EOF, Connected: time.Now().Add(-60 * s)},
				Stop(io.ErrClosedPipe),
			}[len(delays)]
		})
		require.Equal(t, io.ErrClosedPipe, err)
		require.Equal(t, []time.Duration{s, 10 * s, 4 * s, 8 * s, s}, delays)
		require.Equal(t, 24*s, time.Since(start))
	})
}

func TestLoopEndsWithContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 90*time.Second)
		defer cancel()
		l := Loop{Backoff: Backoff{Min: time.Minute, Max: time.Minute, Jitter: NoJitter}}
		attempts := 0
		err := l.Run(ctx, func() Result {
			attempts++
			return Result{Err: io.EOF}
		})
		require.Equal(t, context.DeadlineExceeded, err)
		require.Equal(t, 2, attempts)
	})
}
