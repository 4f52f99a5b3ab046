package storage

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox/disk"
)

// runAtDay runs a relay on a directory in a new bubble, so many days after the start of all bubbles.
func runAtDay(t *testing.T, dir string, days time.Duration, f func(*rig)) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(days * oneDay)
		db, err := disk.Open(dir, nil)
		require.NoError(t, err)
		t.Cleanup(func() { _ = db.Close() })
		f(newRig(t, withLogs(db.Inbox(), nil)))
	})
}

func TestWrongClockAdmitsNoOlderRoster(t *testing.T) {
	dir := t.TempDir()
	runAtDay(t, dir, 0, func(r *rig) {
		owner := r.host()
		owner.must(owner.rosterFrame(signRoster(groupOwner, firstRoster, removeMember), false))
	})
	for _, days := range []time.Duration{1000, 1} {
		runAtDay(t, dir, days, func(r *rig) {
			removed := r.logPeer(groupMember)
			for range 3 { // the cached roster is checked each minute
				removed.refused(frame.CodeExpired, removed.rosterFrame(firstRoster, true))
				removed.refused(frame.CodeNotInRoom, removed.entry(feed, "x"))
				time.Sleep(time.Minute)
			}
		})
	}
}

func TestWrongClockLiftsNoMove(t *testing.T) {
	dir := t.TempDir()
	runAtDay(t, dir, 0, func(r *rig) { r.host().move(nil) })
	for _, days := range []time.Duration{1000, 1} {
		runAtDay(t, dir, days, func(r *rig) {
			owner := r.host()
			owner.refusedForMove(owner.entry(feed, "late"))
		})
	}
}

func TestWrongClockBringsBackNoErasedLog(t *testing.T) {
	dir := t.TempDir()
	runAtDay(t, dir, 0, func(r *rig) { r.host().add(feed, "regretted") })
	runAtDay(t, dir, 365, func(r *rig) {
		owner := r.host()
		owner.must(owner.logFrame(frame.TypeErase, feed[:]))
	})
	runAtDay(t, dir, 1, func(r *rig) { require.Empty(r.t, r.host().words(feed)) })
}
