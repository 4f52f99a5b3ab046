package disk

import (
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/inbox"
)

// A clock that is far ahead looks like a long pause. The store runs in both cases, but gives the operator time to correct it.
const (
	maxTrustedLeap = 24 * time.Hour
	doubtTime      = time.Hour
)

// A clock is the wall clock at Open plus what the monotonic clock has counted
// since, so setting the wall clock while the process runs neither loses entries
// nor brings any back (spec inbox.md, Time). Durations count from Open.
type clock struct {
	opened time.Time // opened is the time that was read at Open, with its monotonic reading.
	base   time.Time // what is taken for it, without
	leapt  bool      // base is long after the recorded time
	log    *slog.Logger

	doubtUntil atomic.Int64 // a duration; see inDoubt

	reportSetBack sync.Once

	mu   sync.Mutex
	lead time.Duration // lead is how far the wall clock was ahead of this one at the last call of checkWall.
}

// start takes the last recorded time for a wall clock that is behind it. recorded is zero for a new store.
func (c *clock) start(recorded time.Time, log *slog.Logger) {
	c.log = log
	c.opened = time.Now()
	c.base = c.opened.Round(0)
	if recorded.IsZero() {
		return
	}
	c.leapt = c.checkLeap(recorded, c.base)
	if c.base.Before(recorded) {
		c.base = recorded
	}
}

// checkLeap begins a time of doubt if now is long after the last time that was known, and reports that.
func (c *clock) checkLeap(last, now time.Time) bool {
	if now.Sub(last) <= maxTrustedLeap {
		return false
	}
	c.doubtUntil.Store(int64(c.now() + doubtTime))
	c.log.Warn("inbox store: the clock is over a day ahead of the store's last time, so what has expired is kept for an hour; "+
		"if the clock is wrong, correct it and restart the relay within that hour", "last", last, "now", now)
	return true
}

// checkWall notices a wall clock that has been set forward since Open. That does not affect the entries, but the relay
// expires files and the rest of its State by it.
func (c *clock) checkWall() {
	c.mu.Lock()
	defer c.mu.Unlock()
	own, now := c.wall(), time.Now().Round(0)
	c.checkLeap(own.Add(c.lead), now)
	c.lead = max(now.Sub(own), 0)
}

// inDoubt reports whether the clock may be far ahead. Expired entries are then hidden as always, but not erased. The time
// is not recorded either, or a corrected clock would count as behind.
func (c *clock) inDoubt() bool {
	if c.leapt && c.lag() > doubtTime { // the leap was an error, which this clock keeps until the next Open
		c.reportSetBack.Do(func() {
			c.log.Error("inbox store: the clock has been set back since the start; " +
				"restart the relay to get back what seemed expired")
		})
		return true
	}
	return c.now() < time.Duration(c.doubtUntil.Load())
}

// lag returns how far the wall clock is behind this one.
func (c *clock) lag() time.Duration { return time.Until(c.wall()) }

// DoubtsClock reports whether the relay must keep what has expired (spec inbox.md, Time).
func (s store) DoubtsClock() bool {
	s.clock.checkWall()
	return s.clock.inDoubt()
}

// DoubtsClock is for a relay that has only the State of this DB.
func (s state) DoubtsClock() bool { return store(s).DoubtsClock() }

func (c *clock) now() time.Duration { return time.Since(c.opened) }

// wall returns now as a time to record.
func (c *clock) wall() time.Time { return c.base.Add(c.now()) }

// since counts from Open. A time that was made with time.Now().Add(d) means d
// from then on, whatever the wall clock does; one without a monotonic reading is
// taken as it stands. The result saturates.
func (c *clock) since(t time.Time) time.Duration {
	if t != t.Round(0) { // Round strips the monotonic reading
		return t.Sub(c.opened)
	}
	return t.Sub(c.base)
}

// expiry is since for the time of an entry, of which zero means never.
func (c *clock) expiry(t time.Time) time.Duration {
	if t.IsZero() {
		return inbox.Never
	}
	return c.since(t)
}

// fix returns t as a time that means the same after a restart. The next Open takes the later of this clock and the wall
// clock, which may have been slow at this Open and corrected since.
func (c *clock) fix(t time.Time) time.Time {
	onWall := t.Round(0)
	if t == onWall {
		return t
	}
	own := c.base.Add(t.Sub(c.opened))
	if own.Before(onWall) {
		return onWall
	}
	return own
}

// unfix reverses fix for the expiry of an entry, which may be nil, if the wall clock is well behind. The caller would
// otherwise overestimate the time that is left, and renew a roster too late.
func (c *clock) unfix(e *inbox.Entry) *inbox.Entry {
	if e == nil || e.Expires.IsZero() || c.lag() < time.Minute {
		return e
	}
	expires := time.Now().Add(e.Expires.Sub(c.wall()))
	if expires != expires.Round(0) { // a distant time loses its monotonic reading, so fix would not restore it
		e.Expires = expires
	}
	return e
}
