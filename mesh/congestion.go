package mesh

import (
	"time"

	"github.com/sotto-relay/sotto/internal/deadline"
)

// congestion tracks when the answers on a link may be held up by data: by ours that has not
// arrived yet, or by the other relay's that is ahead of them.
type congestion struct {
	sent     deadline.Transit // messages and entries
	read     int64            // Port.Progress at the last tick
	lastBusy time.Time        // when data last came in at the minimum rate
	recalled time.Time        // when the oldest recalled message should have arrived
}

// watchProgress updates what is known about the link's traffic. It runs every tick, under m.mu.
func (l *link) watchProgress(now time.Time) {
	c := &l.congestion
	read, _ := l.port.Progress()
	if read > c.read {
		l.heard.Store(now.UnixNano())
	}
	if deadline.TransferTime(read-c.read) >= tick {
		c.lastBusy = now
	}
	c.read = read
}

// add records that n bytes were sent, and returns when they should have arrived.
func (c *congestion) add(now time.Time, n int) time.Time {
	c.sent.Add(now, int64(n))
	return now.Add(c.sent.Left(now))
}

// busy reports whether data is holding up answers.
func (c *congestion) busy(now time.Time) bool {
	return c.sent.Left(now) > tick || now.Sub(c.lastBusy) < receiptTime
}

// receiptsLate reports whether the link has stopped answering messages.
func (l *link) receiptsLate(now time.Time) bool {
	var arrives time.Time
	switch {
	case l.recalled:
		arrives = l.congestion.recalled
	case len(l.window) > 0:
		arrives = l.window[0].arrives
	default:
		return false
	}
	return now.Sub(l.progress) > receiptTime && l.congestion.late(arrives, receiptTime, now)
}

// caughtUp notes an answer. If none is outstanding, nothing of ours is in transit.
func (l *link) caughtUp() {
	if len(l.window) == 0 && len(l.entries) == 0 {
		l.congestion.sent = deadline.Transit{}
	}
}

// late reports whether an answer awaited since the given time is overdue. The timeout runs from
// the end of any incoming data, which can postpone it by at most deadline.MaxTransit.
func (c *congestion) late(since time.Time, timeout time.Duration, now time.Time) bool {
	waited := now.Sub(since)
	return waited >= timeout && (now.Sub(c.lastBusy) >= timeout || waited >= timeout+deadline.MaxTransit)
}
