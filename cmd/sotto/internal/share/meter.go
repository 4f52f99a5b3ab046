package share

import (
	"context"
	"math"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/cmd/sotto/internal/meet"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/relay/client"
)

const meterInterval = 200 * time.Millisecond

// startMeter shows the progress of a transfer until stop is called, and calls changed for each new value.
// It says once if the relay's byte rate is the limit.
func startMeter(o *meet.Options, c *client.Client, l *link, offer *offer, changed func(done int64)) (stop func()) {
	if len(offer.Items) == 0 { // the text came with the offer
		return func() {}
	}
	ctx, cancel := context.WithCancel(l.ctx)
	var running sync.WaitGroup
	running.Go(func() {
		progress := console.Progress{Console: o.Console, JSON: o.JSON}
		title, size, peer, start := offer.title(), offer.size(), "", time.Now()
		if l.ch != nil {
			peer = l.ch.Peer().String()
		}
		for last := int64(0); retry.Sleep(ctx, meterInterval); {
			done := l.done.Load()
			if done != last {
				changed(done)
			}
			last = done
			_ = progress.Report(title, peer, done, size, start) // the transfer does not depend on it
		}
	})
	if c != nil { // an outsider's download has no client
		running.Go(func() { watchRate(ctx, o.Account, c, l) })
	}
	return func() {
		cancel()
		running.Wait()
		o.Console.ClearStatus()
	}
}

// reportPath tells a script that allows direct paths which path was in use at the end of the transfer.
func reportPath(o *meet.Options, l *link) {
	if o.Direct && o.JSON {
		_ = console.WriteJSON(o.Console.Stdout, map[string]any{"type": "path", "direct": l.ch.Path().Direct}) // the transfer does not depend on it
	}
}

// watchRate tells the user when the traffic has been close to the relay's byte rate for two periods in a row.
func watchRate(ctx context.Context, a *account.Account, c *client.Client, l *link) {
	limits, err := account.RelayLimits(ctx, c)
	limit := limits.BytesPerSecond
	if err != nil || limit <= 0 {
		return
	}
	l.relayRate.Store(int64(limit))
	seconds := min(max(8*frame.MaxChannelPayload/limit, 0.5), 60) // so that one frame makes little difference
	for streak := 0; streak < 2; {
		start, before := time.Now(), a.Status().Traffic()
		if !retry.Sleep(ctx, time.Duration(seconds*float64(time.Second))) {
			return
		}
		rate := float64(a.Status().Traffic()-before) / time.Since(start).Seconds()
		if streak++; math.Abs(rate/limit-1) > 0.15 {
			streak = 0
		}
	}
	remedy := "its operator can raise brep-byte-rate"
	if !a.Direct && l.ch != nil {
		remedy += ", and --direct on both sides can bypass the relay"
	}
	a.Console.Warnf("the relay limits this transfer to %s/s; %s", console.InUnits(int64(limit)), remedy)
}
