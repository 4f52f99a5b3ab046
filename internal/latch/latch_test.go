package latch

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
)

func TestLatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var early, late Latch
		select {
		case <-early.Done():
			t.Error("done before Set")
		default:
		}
		assert.False(t, early.IsSet())
		go func() { <-early.Done() }()
		synctest.Wait()
		for _, l := range []*Latch{&early, &early, &late} {
			l.Set()
			assert.True(t, l.IsSet())
			<-l.Done()
		}
	})
}
