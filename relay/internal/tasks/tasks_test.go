package tasks

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestWaitIncludesFollowUps(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g, start := NewGroup(), time.Now()
		require.True(t, g.Begin())
		time.AfterFunc(time.Second, func() {
			g.Go(func() { time.Sleep(time.Second) })
			g.End()
		})
		g.Close()
		assert.False(t, g.Begin())
		g.Wait()
		assert.Equal(t, 2*time.Second, time.Since(start))
	})
}

func TestRepeatEndsWithClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := NewGroup()
		var calls atomic.Int32
		g.Repeat(time.Second, func(time.Duration) { calls.Add(1) })
		time.Sleep(3500 * time.Millisecond)
		g.Close()
		time.Sleep(time.Minute)
		assert.EqualValues(t, 3, calls.Load())
	})
}
