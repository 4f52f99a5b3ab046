package main

import (
	"context"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/relay/client"
)

// An activity is a snapshot that changes whenever recv gets something done.
type activity struct {
	stats          client.Stats
	handled, parts uint64
	logins         int
	unconfirmed    int64
}

func (r *collection) activity(c *client.Client) activity {
	unconfirmed, _ := outstanding(c)
	return activity{c.Stats(), r.handled.Load(), r.large.events.Load(), r.link.status().logins, unconfirmed}
}

// awaitIdle returns nil once nothing has arrived for --idle and nothing is on its way.
func (r *collection) awaitIdle(ctx context.Context, c *client.Client) error {
	// New mail and the notices about unreadable mail both depend on the card. A relay that
	// refuses it still delivers.
	sayWaiting := sync.OnceFunc(func() {
		r.p.complain("waiting up to %v for each further part of a file; its sender may be slow or gone", partTimeouts*r.timeout)
	})
	publishCard := sync.OnceFunc(func() { _ = c.PublishCard(ctx) })
	last, quiet := r.activity(c), time.Duration(0)
	for nextPoll(ctx) {
		r.watchdog.reset() // --timeout applies only while the relay owes an answer
		quiet += pollInterval
		if now := r.activity(c); now != last || now.handled < now.stats.Letters {
			last, quiet = now, 0
		}
		if quiet < r.idle {
			continue
		}
		if r.large.expectsParts() && quiet/partTimeouts < r.timeout {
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
func (r *collection) isDrained(ctx context.Context, c *client.Client) (bool, error) {
	const overhead = 4 << 10 // of the requests, their answers and heartbeats
	before := r.link.status().moved()
	for range 2 {
		if _, err := askRelay(ctx, c); err != nil {
			return false, err
		}
	}
	return r.link.status().moved()-before < overhead, nil
}
