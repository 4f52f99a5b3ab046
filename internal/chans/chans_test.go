package chans

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestSignalsAreMerged(t *testing.T) {
	c := make(chan struct{}, 1)
	Signal(c)
	Signal(c)
	assert.True(t, Poll(c))
	assert.False(t, Poll(c))
}

func TestAwaitPrefersTheChannel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		c := make(chan struct{})
		assert.ErrorIs(t, Await(ctx, c), context.DeadlineExceeded)
		close(c)
		for range 100 { // A select among ready cases chooses at random.
			assert.NoError(t, Await(ctx, c))
		}
	})
}

func TestEventWakesOnlyEarlierWaiters(t *testing.T) {
	var e Event
	e.Fire()
	first, second := e.Next(), e.Next()
	assert.False(t, Poll(first))
	e.Fire()
	assert.True(t, Poll(first))
	assert.True(t, Poll(second))
	assert.False(t, Poll(e.Next()))
}
