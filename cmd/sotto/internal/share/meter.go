package share

import (
	"context"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/meet"
	"github.com/sotto-relay/sotto/relay/client"
)

const meterInterval = 200 * time.Millisecond

// startMeter shows the progress of a transfer until stop is called, and calls changed for each new value.
// It says once if the relay's byte rate is the limit.
func startMeter(o *meet.Options, c *client.Client, l *link, offer *offer, changed func(done int64)) (stop func()) {
	ctx, cancel := context.WithCancel(l.ctx)
	var running sync.WaitGroup
	running.Go(func() {
		progress := console.Progress{Console: o.Console, JSON: o.JSON}
		title, size, peer, start := offer.title(), offer.size(), l.ch.Peer().String(), time.Now()
		for last := int64(0); sleep(ctx); {
			done := l.done.Load()
			if done != last {
				changed(done)
			}
			last = done
			_ = progress.Report(title, peer, done, size, start) // the transfer does not depend on it
		}
	})
	running.Go(func() { watchRate(ctx, o.Account, c) })
	return func() {
		cancel()
		running.Wait()
		o.Console.ClearStatus()
	}
}

// watchRate mirrors the relay's token bucket, and tells the user when that is nearly empty.
func watchRate(ctx context.Context, a *account.Account, c *client.Client) {
	at, traffic := time.Now(), a.Status().Traffic()
	limits, err := account.RelayLimits(ctx, c)
	rate, burst := limits.BytesPerSecond, float64(limits.ByteBurst)
	if err != nil || rate <= 0 {
		return
	}
	for tokens := burst; sleep(ctx); {
		now, total := time.Now(), a.Status().Traffic()
		tokens = min(tokens+rate*now.Sub(at).Seconds()-float64(total-traffic), burst)
		if at, traffic = now, total; tokens < burst/4 {
			a.Console.Warnf("the relay limits this transfer to %s/s; its operator can raise brep-byte-rate, and sotto share --local has no limit", console.InUnits(int64(rate)))
			return
		}
	}
}

// sleep waits for meterInterval. It returns false if ctx is done first.
func sleep(ctx context.Context) bool {
	select {
	case <-time.After(meterInterval):
		return true
	case <-ctx.Done():
		return false
	}
}
