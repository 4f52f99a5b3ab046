package main

import (
	"context"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/internal/deadline"
	"github.com/sotto-relay/sotto/relay/client"
)

const (
	// pollInterval is how often progress is checked. Timeouts count polls instead of reading the
	// clock, so the time that the process spends suspended does not count.
	pollInterval = 50 * time.Millisecond

	// maxRetries is the number of logins without a completed step after which traffic no longer
	// counts as progress. A link that always breaks within a message would be retried forever.
	maxRetries = 8

	// partTimeouts is how many times --timeout a peer gets for one part of a large file. Its link
	// cannot be observed, and a part takes 33 s at 64 kbit/s.
	partTimeouts = 2
)

// A watchdog implements --timeout. Waiting uses the time up, and traffic earns it back at the
// minimum rate, so heartbeats earn next to nothing. It is safe for concurrent use.
type watchdog struct {
	link    *link
	timeout time.Duration

	mu      sync.Mutex
	client  *client.Client // nil until there is one
	seen    linkStatus     // at the previous poll
	limit   time.Duration  // for the current step
	waited  time.Duration
	transit time.Duration // for bytes that were written and may still be in a buffer
	retries int
}

// watch makes the watchdog allow for the pending messages of c.
func (w *watchdog) watch(c *client.Client) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.client = c
}

// reset records that a step is complete.
func (w *watchdog) reset() { w.allow(w.timeout) }

// allow is like reset, but sets the time for the next step.
func (w *watchdog) allow(limit time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.limit, w.waited, w.retries = limit, 0, 0
}

// run cancels ctx when the time is used up. It returns when ctx is done.
func (w *watchdog) run(ctx context.Context, cancel context.CancelCauseFunc) {
	for nextPoll(ctx) {
		if w.expired() {
			cancel(context.DeadlineExceeded)
		}
	}
}

// expired accounts for one poll interval.
func (w *watchdog) expired() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	before, now := w.seen, w.link.status()
	w.seen = now
	w.retries += now.logins - before.logins
	unconfirmed, handed := outstanding(w.client)
	w.limit = max(w.limit, deadline.Stretch(w.timeout, handed))
	w.waited += pollInterval
	if now.lost != nil || w.retries > maxRetries {
		w.transit = 0
		return w.waited >= w.limit
	}
	w.waited = max(w.waited-deadline.TransferTime(now.moved()-before.moved()), 0)
	w.transit += deadline.TransferTime(now.written-before.written) - pollInterval
	w.transit = min(max(w.transit, 0), deadline.TransferTime(unconfirmed))
	if w.transit > 0 {
		w.waited = 0
	}
	return w.waited >= w.limit
}

// outstanding returns how many bytes may have to reach the relay before every message has a
// receipt, and the size of the largest message that is on its way from there to a recipient.
func outstanding(c *client.Client) (unconfirmed, handed int64) {
	if c == nil {
		return 0, 0
	}
	var total int64 // earlier messages are resent after a reconnect, even if they have a receipt
	for _, p := range c.Pending() {
		total += int64(p.Size)
		switch p.Status {
		case client.Queued:
			unconfirmed = total
		case client.Handed:
			handed = max(handed, int64(p.Size))
		}
	}
	return unconfirmed, handed
}

// nextPoll waits for pollInterval. It returns false if ctx is done first.
func nextPoll(ctx context.Context) bool {
	select {
	case <-time.After(pollInterval):
		return true
	case <-ctx.Done():
		return false
	}
}

// timedOut reports whether --timeout has ended ctx.
func timedOut(ctx context.Context) bool { return context.Cause(ctx) == context.DeadlineExceeded }
