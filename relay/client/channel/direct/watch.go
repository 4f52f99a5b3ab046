package direct

import (
	"context"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/relay/client/channel/internal/routing"
)

// This file implements the rules by which a side closes a path (spec direct.md, "Switching").
const (
	tick          = 250 * time.Millisecond
	minSilence    = time.Second
	idleHeartbeat = 15 * time.Second
	unusedTimeout = time.Minute

	rateWindow = 5 * time.Second

	// The relay's rate is measured during attempts, which are short.
	relayTick      = 50 * time.Millisecond
	minRelayWindow = 200 * time.Millisecond
)

// A fallback is what a path is compared with: the way through the relay.
type fallback struct {
	available func() bool // While the relay is not available, even a stalled path is kept, since it may recover.
	rate      float64     // in bytes per second; zero if unknown
}

// carry uses c for the channels of r until it fails, and returns why. It closes c.
func (c *carrier) carry(ctx context.Context, r routing.Route, relay fallback, started func()) error {
	var running sync.WaitGroup
	defer running.Wait()
	ctx, end := context.WithCancelCause(ctx)
	defer end(nil)
	running.Go(func() { end(c.watch(ctx, r, relay)) })
	running.Go(func() { c.sendHeartbeats(ctx) })
	return r.Carry(ctx, c, started)
}

// sendHeartbeats shows the peer that its records arrive. Heartbeats themselves are not answered.
func (c *carrier) sendHeartbeats(ctx context.Context) {
	var bytes, frames uint64
	for last := time.Now(); retry.Sleep(ctx, tick); {
		bytesBefore, framesBefore := bytes, frames
		bytes, frames = c.socket.received.Load(), c.received.Load()
		withinFrame := bytes > bytesBefore && bytes > c.framed.Load()
		if frames > framesBefore || withinFrame || time.Since(last) >= idleHeartbeat {
			last, _ = time.Now(), c.Send(nil) // Receive notices a failure
		}
	}
}

// watch returns why the path should be closed. It counts ticks instead of reading the clock, so that it does
// not blame the path for a time in which this process did not run.
func (c *carrier) watch(ctx context.Context, r routing.Route, relay fallback) error {
	var (
		bytes, sent     uint64
		silence, unused time.Duration
		m               meter
	)
	for retry.Sleep(ctx, tick) {
		bytesBefore, sentBefore := bytes, sent
		bytes, sent = c.socket.received.Load(), c.sent.Load()
		a := r.Activity()
		switch {
		case bytes > bytesBefore:
			silence = 0
		case silence > 0, sent > sentBefore, a.Unanswered:
			silence += tick
		}
		if silence > max(minSilence, 4*c.roundTrip) && relay.available() { // the answer may have been due for one tick less
			return errSilent
		}
		if unused += tick; a.Channels > 0 || sent > sentBefore { // a short channel may come and go between ticks
			unused = 0
		} else if unused >= unusedTimeout {
			return errUnused
		}
		if rate, ok := m.observe(a, rateWindow); ok {
			if rate < relay.rate/2 && relay.available() {
				return errSlow
			}
			m = meter{}
		}
	}
	return nil
}

// A meter measures how fast data is delivered while more is waiting.
type meter struct {
	since time.Time // when the backlog began; zero if there is none
	from  uint64
}

// observe returns the bytes per second since the backlog began, if it has lasted for the given time.
func (m *meter) observe(a routing.Activity, least time.Duration) (rate float64, ok bool) {
	switch elapsed := time.Since(m.since); {
	case !a.Backlogged:
		*m = meter{}
	case m.since.IsZero():
		*m = meter{time.Now(), a.Acknowledged}
	case elapsed >= least:
		return float64(a.Acknowledged-m.from) / elapsed.Seconds(), true
	}
	return 0, false
}

// measureRelay measures the rate of r until stop is called, which returns zero if there was no backlog.
func measureRelay(r routing.Route) (stop func() float64) {
	ctx, cancel := context.WithCancel(context.Background())
	result := make(chan float64)
	go func() {
		var m meter
		var last float64
		for retry.Sleep(ctx, relayTick) {
			if rate, ok := m.observe(r.Activity(), minRelayWindow); ok {
				last = rate
			}
		}
		result <- last
	}()
	return func() float64 {
		cancel()
		return <-result
	}
}
