package mail

import (
	"context"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/relay/client"
)

// An activity is a snapshot that changes whenever recv gets something done.
type activity struct {
	stats          client.Stats
	handled, parts uint64
	logins         int
	unconfirmed    int64
}

func (r *receiver) activity(c *client.Client) activity {
	unconfirmed, _ := account.Outstanding(c)
	return activity{c.Stats(), r.handled.Load(), r.downloads.events.Load(), r.Status().Logins, unconfirmed}
}

// awaitIdle returns nil once nothing has arrived for --idle and nothing is on its way.
func (r *receiver) awaitIdle(ctx context.Context, c *client.Client) error {
	// New mail and the notices about unreadable mail both depend on the card. A relay that
	// refuses it still delivers.
	sayWaiting := sync.OnceFunc(func() {
		r.Console.Warnf("waiting up to %v for each further part of a file; its sender may be slow or gone", partTimeouts*r.Timeout)
	})
	publishCard := sync.OnceFunc(func() { _ = c.PublishCard(ctx) })
	last, quiet := r.activity(c), time.Duration(0)
	for account.NextPoll(ctx) {
		r.Watchdog.Reset() // --timeout applies only while the relay owes an answer
		quiet += account.PollInterval
		if now := r.activity(c); now != last || r.handling.Load() {
			last, quiet = now, 0
		}
		if quiet < r.Idle {
			continue
		}
		// Letters that the relay has taken back for another device are never handled, so this wait has a limit.
		if last.handled < last.stats.Letters && quiet < r.Timeout {
			continue
		}
		if r.downloads.expectsParts() && quiet/partTimeouts < r.Timeout {
			if quiet >= 2*storeDelay {
				sayWaiting()
			}
			continue
		}
		publishCard()
		drained, err := r.isDrained(ctx, c)
		if err != nil || drained && r.activity(c) == last {
			return err
		}
	}
	return ctx.Err()
}

// isDrained reports whether the connection carries nothing else during two round trips. The first
// waits behind whatever is in transit in either direction, and the second behind the mail for
// which our acknowledgements have made room.
func (r *receiver) isDrained(ctx context.Context, c *client.Client) (bool, error) {
	const overhead = 4 << 10 // of the requests, their answers and heartbeats
	before := r.Status().Traffic()
	for range 2 {
		if _, err := account.RelayLimits(ctx, c); err != nil {
			return false, err
		}
	}
	return r.Status().Traffic()-before < overhead, nil
}
