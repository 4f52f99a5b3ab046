package postgres

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"
)

// maxClockOffset is the difference between the clocks of the node and the server from which neither is trusted.
const maxClockOffset = time.Hour

// A clockReading is the server's time at one moment.
type clockReading struct {
	server time.Time
	taken  time.Time // taken has a monotonic reading, so a later jump of the node's clock shows at once.
}

// readClock asks for the server's time, and logs when the clocks begin or cease to disagree.
func (db *DB) readClock(ctx context.Context, s *session) error {
	times, err := collect(ctx, s, &db.lookups, pgx.RowTo[time.Time], `SELECT clock_timestamp()`)
	if err != nil {
		return err
	}
	db.clock.Store(&clockReading{server: times[0], taken: time.Now()})
	offset := db.clockOffset()
	isOff := offset != 0
	wasOff := db.clockWasOff.Swap(isOff)
	switch {
	case isOff && !wasOff:
		db.o.Logger.Warn("this node's clock is an hour or more off PostgreSQL's, so the node does not erase what has expired; "+
			"correct the clock that is wrong", "ahead", offset.Round(time.Second))
	case wasOff && !isOff:
		db.o.Logger.Info("this node's clock agrees with PostgreSQL's again")
	}
	return nil
}

// clockOffset returns how far the node's clock is ahead of the server's, or zero if they differ by less than maxClockOffset.
func (db *DB) clockOffset() time.Duration {
	r := db.clock.Load()
	offset := db.o.wall().Sub(r.server.Add(time.Since(r.taken)))
	if offset.Round(time.Second).Abs() < maxClockOffset {
		return 0
	}
	return offset
}

// onEarlierClock converts a time of the node to the server's clock, if the node's is far ahead.
func (db *DB) onEarlierClock(t time.Time) time.Time { return t.Add(-max(db.clockOffset(), 0)) }

// now returns the time by which entries and their leases expire. If a node went by a clock that is far ahead, it would miss
// the rosters that other nodes still see, and its puts would erase their entries.
func (db *DB) now() time.Time { return db.onEarlierClock(db.o.now()) }

// DoubtsClock reports whether the relay must keep what has expired (spec inbox.md, Time).
func (st store) DoubtsClock() bool { return st.db.clockOffset() != 0 }
