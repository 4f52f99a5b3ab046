package serial

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func (e *Executor) do(f func()) {
	e.Lock()
	defer e.Unlock()
	f()
}

func started(t *testing.T) *Executor {
	e := New()
	e.do(func() { require.True(t, e.Start(t.Context())) })
	return e
}

func TestEffectsRunInOrderWithoutTheLock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := started(t)
		var order []int
		e.do(func() {
			e.Later(func() {
				order = append(order, 1)
				e.do(func() { e.Later(func() { order = append(order, 3) }) })
			})
			e.Later(func() { order = append(order, 2) })
		})
		synctest.Wait()
		assert.Equal(t, []int{1, 2, 3}, order)

		e.do(e.Stop)
		synctest.Wait()
		e.do(func() { e.Later(func() { order = append(order, 4) }) })
		e.Wait()
		assert.Equal(t, []int{1, 2, 3, 4}, order)
	})
}

func TestStartsOnce(t *testing.T) {
	e := started(t)
	e.do(func() {
		assert.True(t, e.Running())
		assert.False(t, e.Start(t.Context()))
		e.Stop()
		assert.False(t, e.Running())
		assert.Error(t, e.Context().Err())
		e.Go(func() { t.Error("started after Stop") })
	})
	e.Wait()

	e = New()
	e.do(func() {
		e.Stop()
		assert.False(t, e.Start(t.Context()))
	})
}

func TestAfter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := started(t)
		var fired []time.Duration
		e.do(func() {
			for _, d := range []time.Duration{-1, time.Second} {
				e.After(d, func() { fired = append(fired, d) })
				cancel := e.After(d, func() { t.Error("cancelled, but called") })
				cancel()
				cancel()
			}
		})
		time.Sleep(time.Minute)
		e.do(func() {
			assert.Equal(t, []time.Duration{-1, time.Second}, fired)
			e.Stop()
		})
		e.Wait()
	})
}

func TestWaitAwaitsGoroutinesAndTimers(t *testing.T) {
	for _, begin := range []func(*Executor){
		func(e *Executor) { e.Go(func() { time.Sleep(time.Second) }) },
		func(e *Executor) { e.After(time.Second, func() { t.Error("called after Stop") }) },
	} {
		synctest.Test(t, func(t *testing.T) {
			e, start := started(t), time.Now()
			e.do(func() {
				begin(e)
				e.Stop()
			})
			e.Wait()
			assert.Equal(t, time.Second, time.Since(start))
		})
	}
}
