package disk

import (
	"log/slog"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
)

const day = 24 * time.Hour

var inboxAndLog = []inbox.Address{bob, {Realm: logRealm, Name: strings.Repeat("l", 32)}}

// runAt opens a store in a new bubble, whose clock is later than the start of all bubbles by offset. It returns the log.
func runAt(t *testing.T, fs vfs.FS, offset time.Duration, f func(*testing.T, *DB)) string {
	var log strings.Builder
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(offset)
		db := reopen(t, &Options{FS: fs, tune: quiet, Logger: slog.New(slog.NewTextHandler(&log, nil))})
		defer db.Close()
		f(t, db)
	})
	return log.String()
}

// putForAWeek stores a text in an inbox and in a log. Its first byte is its ID.
func putForAWeek(t *testing.T, db *DB, text string) {
	for _, to := range inboxAndLog {
		e := &inbox.Entry{To: to, From: alice, ID: inbox.ID{text[0]}, Data: []byte(text), Expires: time.Now().Add(7 * day)}
		done := make(chan inbox.Result, 1)
		db.Inbox().Put(ctx, e, inbox.Quota{}, func(r inbox.Result) { done <- r })
		require.NoError(t, (<-done).Err)
	}
}

func requireTexts(t *testing.T, db *DB, want ...string) {
	t.Helper()
	for _, to := range inboxAndLog {
		require.Equal(t, want, held(t, db, to))
	}
}

func requirePurged(t *testing.T, db *DB, want int) {
	t.Helper()
	n, err := db.Inbox().Purge(ctx, 100, nil)
	require.NoError(t, err)
	require.Equal(t, want, n)
}

// setWallClock has the effect of setting the wall clock forward while the store is open, which a test cannot do.
func setWallClock(db *DB, by time.Duration) { db.clock.base = db.clock.base.Add(-by) }

func TestClockAheadErasesNothing(t *testing.T) {
	fs := vfs.NewMem()
	runAt(t, fs, 0, func(t *testing.T, db *DB) {
		putForAWeek(t, db, "old")
		putForAWeek(t, db, "repeated")
	})
	for range 2 {
		log := runAt(t, fs, 365*day, func(t *testing.T, db *DB) {
			time.Sleep(59 * time.Minute)
			putForAWeek(t, db, "new")
			putForAWeek(t, db, "repeated")
			lookup := &inbox.Entry{To: inboxAndLog[1], From: alice, ID: inbox.ID{'o'}, Data: []byte("too large")}
			db.Inbox().Put(ctx, lookup, inbox.Quota{Bytes: 1}, func(inbox.Result) {})
			requirePurged(t, db, 0)
			requireTexts(t, db, "new", "repeated")
		})
		require.Equal(t, 1, strings.Count(log, "over a day ahead"))
	}
	log := runAt(t, fs, day, func(t *testing.T, db *DB) { requireTexts(t, db, "old", "new", "repeated") })
	require.NotContains(t, log, "clock")
}

func TestClockIsTrustedAnHourAfterAPause(t *testing.T) {
	fs := vfs.NewMem()
	runAt(t, fs, 0, func(t *testing.T, db *DB) { putForAWeek(t, db, "old") })
	runAt(t, fs, 10*day, func(t *testing.T, db *DB) {
		time.Sleep(time.Hour)
		requirePurged(t, db, 2)
	})
	runAt(t, fs, 11*day, func(t *testing.T, db *DB) { require.False(t, store{db}.DoubtsClock()) })
}

func TestClockIsCheckedAfterACrash(t *testing.T) {
	for _, idle := range []time.Duration{0, 3 * day} {
		fs, crashed := vfs.NewMem(), vfs.NewMem()
		runAt(t, fs, 0, func(t *testing.T, db *DB) {
			time.Sleep(idle)
			requirePurged(t, db, 0) // as a relay does each minute
			_, err := vfs.Clone(fs, crashed, "data", "data")
			require.NoError(t, err)
		})
		runAt(t, crashed, idle+2*day, func(t *testing.T, db *DB) { require.True(t, store{db}.DoubtsClock()) })
		runAt(t, crashed, idle+time.Hour, func(t *testing.T, db *DB) { require.False(t, store{db}.DoubtsClock()) })
	}
}

func TestClockSetBackWithoutARestart(t *testing.T) {
	fs := vfs.NewMem()
	runAt(t, fs, 0, func(t *testing.T, db *DB) { putForAWeek(t, db, "old") })
	log := runAt(t, fs, 365*day, func(t *testing.T, db *DB) {
		setWallClock(db, -365*day)
		time.Sleep(2 * time.Hour)
		requirePurged(t, db, 0)
	})
	require.Equal(t, 1, strings.Count(log, "set back"))
	runAt(t, fs, day, func(t *testing.T, db *DB) { requireTexts(t, db, "old") })
}

func TestClockSetForwardIsDoubtedForAnHour(t *testing.T) {
	runAt(t, vfs.NewMem(), 0, func(t *testing.T, db *DB) {
		setWallClock(db, 365*day)
		require.True(t, state{db}.DoubtsClock())
		time.Sleep(time.Hour)
		require.False(t, state{db}.DoubtsClock())
	})
}

// The following tests use the real clock, since bubbles have no monotonic one.

func TestClockCorrectedAfterASlowStart(t *testing.T) {
	o := &Options{FS: vfs.NewMem()}
	db := reopen(t, o)
	setWallClock(db, 10*day)
	putForAWeek(t, db, "fresh")
	require.NoError(t, db.Close())

	db = reopen(t, o)
	defer db.Close()
	requireTexts(t, db, "fresh")
	for _, to := range inboxAndLog {
		require.WithinDuration(t, time.Now().Add(7*day), entriesOf(t, db, to)[0].Expires, time.Minute)
	}
}

func TestClockBehindSeesTheTimeThatIsLeft(t *testing.T) {
	db := reopen(t, &Options{FS: vfs.NewMem()})
	defer db.Close()
	setWallClock(db, -500*day)
	putForAWeek(t, db, "roster")
	require.WithinDuration(t, time.Now().Add(7*day), entriesOf(t, db, inboxAndLog[1])[0].Expires, time.Minute)
}
