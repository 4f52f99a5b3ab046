package retry

import (
	"context"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
)

// Go 1.26's race detector can crash if goroutines of one bubble select on expired timers at once.
func TestConcurrentSleepsWithoutDelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cancelled, cancel := context.WithCancel(t.Context())
		cancel()
		var sleepers sync.WaitGroup
		for range 8 {
			sleepers.Go(func() {
				for range 10_000 {
					assert.True(t, Sleep(t.Context(), 0))
				}
				assert.False(t, Sleep(cancelled, 0))
			})
		}
		sleepers.Wait()
	})
}
