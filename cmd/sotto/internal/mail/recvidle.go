package mail

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/account"
	"github.com/sotto-relay/sotto/internal/wire"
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

// isSettled reports whether only ordinary letters have arrived, all of them have been handled, and the relay has confirmed all
// outgoing letters. Otherwise more mail may follow, such as a sender's next file, or a letter that its sender seals again.
func (a activity) isSettled() bool {
	return a.handled >= a.stats.Letters && a.stats.Dropped == 0 && a.parts == 0 && a.unconfirmed == 0
}

// awaitEnd is like awaitIdle, but does not wait for silence once SyncInbox has shown that all waiting mail has
// arrived. It still waits for silence in a mesh, where mail may wait at other relays, and if SyncInbox fails because
// the relay refuses the client's message to itself.
func (r *receiver) awaitEnd(ctx context.Context, c *client.Client) error {
	var passing sync.WaitGroup
	defer passing.Wait()
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	passing.Go(func() {
		capabilities, err := c.Capabilities(ctx)
		if err == nil && c.SyncInbox(ctx) == nil {
			r.hasAllMail.Store(!r.AlwaysIdle && !slices.Contains(capabilities.Features, "mesh"))
		}
	})
	return r.awaitIdle(ctx, c)
}

// isPassing reports whether the message of SyncInbox is still on its way, behind any mail that waits.
func isPassing(c *client.Client) bool {
	return slices.ContainsFunc(c.Pending(), func(p client.Pending) bool {
		return p.To == c.Key() && wire.IsQuiet(p.ID) && p.Refusal == nil
	})
}

// awaitIdle returns nil once nothing is on its way, and either all mail is handled or nothing has arrived for --idle.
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
		hasAllMail := r.hasAllMail.Load() // read before the activity, so that the activity includes that mail
		if now := r.activity(c); now != last || r.handling.Load() {
			last, quiet = now, 0
		}
		isFinished := hasAllMail && last.isSettled()
		if isFinished && last.handled == 0 { // no acknowledgement has to reach the relay
			publishCard()
			return ctx.Err()
		}
		if quiet < r.Idle && !isFinished {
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
		if isPassing(c) {
			if quiet >= r.Timeout {
				return errors.New("the relay has not delivered the whole inbox within --timeout, so mail may still be waiting")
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
