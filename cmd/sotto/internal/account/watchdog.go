package account

import (
	"context"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/internal/deadline"
	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/relay/client"
)

const (
	// PollInterval is how often progress is checked. Timeouts count polls instead of reading the
	// clock, so the time that the process spends suspended does not count.
	PollInterval = 50 * time.Millisecond

	// maxRetries is the number of logins without a completed step after which traffic no longer
	// counts as progress. A link that always breaks within a message would be retried forever.
	maxRetries = 8
)

// A Watchdog implements --timeout. Waiting uses the time up, and traffic earns it back at the
// minimum rate, so heartbeats earn next to nothing. It is safe for concurrent use.
type Watchdog struct {
	// IsPaused, if set before connecting, reports whether the command waits for something other than the relay.
	IsPaused func() bool

	conns   *connTracker
	timeout time.Duration

	mu      sync.Mutex
	client  *client.Client // nil until there is one
	started time.Time      // when the watchdog got the client; older messages are from the state directory
	seen    ConnStatus     // seen is the status at the previous poll.
	limit   time.Duration  // limit is the time limit of the current step.
	waited  time.Duration
	transit time.Duration // transit is the time allowed for bytes that were written and may still be in a buffer.
	retries int
}

// watch makes the watchdog allow for the pending messages of c.
func (w *Watchdog) watch(c *client.Client) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.client = c
	w.started = time.Now()
}

// Reset records that a step is complete.
func (w *Watchdog) Reset() { w.Allow(w.timeout) }

// Allow is like Reset, but sets the time for the next step.
func (w *Watchdog) Allow(limit time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.limit, w.waited, w.retries = limit, 0, 0
}

// Answered records that the relay is alive, although it has not completed the step. That does not count once the
// step has lost too many connections.
func (w *Watchdog) Answered() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.retries <= maxRetries {
		w.waited = 0
	}
}

// run cancels ctx when the time is used up. It returns when ctx is done.
func (w *Watchdog) run(ctx context.Context, cancel context.CancelCauseFunc) {
	for NextPoll(ctx) {
		if w.expired() {
			cancel(context.DeadlineExceeded)
		}
	}
}

// expired accounts for one poll interval.
func (w *Watchdog) expired() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	before, now := w.seen, w.conns.status()
	w.seen = now
	if w.IsPaused != nil && w.IsPaused() {
		w.waited, w.retries = 0, 0
		return false
	}
	w.retries += now.Logins - before.Logins
	unconfirmed, downloading := Outstanding(w.client)
	w.limit = max(w.limit, deadline.Stretch(w.timeout, downloading))
	w.waited += PollInterval
	if now.Lost != nil || w.retries > maxRetries {
		w.transit = 0
		return w.waited >= w.limit
	}
	if w.client != nil && isOnlyRetrying(w.client.Pending(), w.started) {
		before.written = now.written
		w.transit = 0
	}
	w.waited = max(w.waited-deadline.TransferTime(now.Traffic()-before.Traffic()), 0)
	w.transit += deadline.TransferTime(now.written-before.written) - PollInterval
	w.transit = min(max(w.transit, 0), deadline.TransferTime(unconfirmed))
	if w.transit > 0 {
		w.waited = 0
	}
	return w.waited >= w.limit
}

// isOnlyRetrying reports whether all queued messages are being refused by the relay, and at least one of them was
// made before started. The client retries a message of an earlier command for days, so these attempts do not count as
// progress. In contrast, a message that the current command waits for is retried only while its recipient is reading.
func isOnlyRetrying(pending []client.Pending, started time.Time) bool {
	hasEarlier := false
	for _, p := range pending {
		if p.Status != client.Queued {
			continue
		}
		if p.Refusal == nil {
			return false
		}
		hasEarlier = hasEarlier || p.Made.Before(started)
	}
	return hasEarlier
}

// Outstanding returns how many bytes may have to reach the relay before every message has a
// receipt, and the size of the largest message that is on its way from there to a recipient.
func Outstanding(c *client.Client) (unconfirmed, downloading int64) {
	if c == nil {
		return 0, 0
	}
	var total int64 // earlier messages are resent after a reconnect, even if they have a receipt
	for _, p := range c.Pending() {
		total += int64(p.Size)
		switch {
		case p.Status == client.Queued:
			unconfirmed = total
		case p.Status == client.Handed, p.RecipientOnline:
			downloading = max(downloading, int64(p.Size))
		}
	}
	return unconfirmed, downloading
}

// NextPoll waits for PollInterval. It returns false if ctx is done first.
func NextPoll(ctx context.Context) bool {
	return retry.Sleep(ctx, PollInterval)
}

// TimedOut reports whether --timeout has ended ctx.
func TimedOut(ctx context.Context) bool { return context.Cause(ctx) == context.DeadlineExceeded }
