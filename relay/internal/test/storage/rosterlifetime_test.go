package storage

import (
	"context"
	"errors"
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay"
)

const oneDay = 24 * time.Hour

// runWithTTL runs a relay for the duration of f, which gets the group's owner.
func runWithTTL(t *testing.T, store inbox.Store, ttl time.Duration, f func(owner *logPeer)) {
	r := newRig(t, withLogs(store, func(s *relay.Server) { s.Limits.LogTTL = ttl }))
	owner := r.logPeer(groupOwner)
	f(owner)
	_ = owner.Close()
	require.NoError(t, r.server.Close())
}

func presentRoster(owner *logPeer) { owner.must(owner.rosterFrame(firstRoster, false)) }

func postAlert(owner *logPeer) { owner.add(feed, "alert") }

func newestOf(t *testing.T, store inbox.Store, id logs.ID) (newest *inbox.Entry) {
	for e, err := range store.Entries(t.Context(), storedAt(id), 0) {
		require.NoError(t, err)
		newest = e
	}
	require.NotNil(t, newest)
	return newest
}

func TestRosterLastsAYearAfterItsLastUse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := inbox.NewMemory(nil)
		runWithTTL(t, store, 0, presentRoster)
		for _, days := range []time.Duration{22, 372, 23, 372, 200, 372} {
			time.Sleep(days * oneDay)
			runWithTTL(t, store, 0, postAlert)
		}
		time.Sleep(395 * oneDay)
		runWithTTL(t, store, 0, func(owner *logPeer) { owner.refused(frame.CodeNotInRoom, owner.entry(feed, "late")) })
	})
}

func TestRosterAndMoveGetALongerLifetimeAtTheirNextUse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := inbox.NewMemory(nil)
		runWithTTL(t, store, 88*oneDay, func(owner *logPeer) { // the rule of earlier releases
			presentRoster(owner)
			owner.move(nil)
		})
		require.WithinDuration(t, time.Now().Add(110*oneDay), newestOf(t, store, rosterLog).Expires, time.Minute)
		for range 2 {
			runWithTTL(t, store, 0, func(owner *logPeer) { owner.refusedForMove(owner.entry(feed, "late")) })
			time.Sleep(372 * oneDay)
		}
	})
}

func TestRosterOutlastsEntriesWhenTheTTLChanges(t *testing.T) {
	for _, ttl := range []time.Duration{1000 * oneDay, math.MaxInt64} {
		synctest.Test(t, func(t *testing.T) {
			store := inbox.NewMemory(nil)
			runWithTTL(t, store, 0, presentRoster)
			runWithTTL(t, store, ttl, postAlert)
			renewed := newestOf(t, store, rosterLog).Seq
			runWithTTL(t, store, ttl, postAlert)
			require.Equal(t, renewed, newestOf(t, store, rosterLog).Seq, "the margin saves a renewal")

			runWithTTL(t, store, time.Hour, func(owner *logPeer) {
				owner.must(owner.rosterFrame(signRoster(groupOwner, firstRoster, nil), false))
				owner.move(nil)
			})
			for _, id := range []logs.ID{rosterLog, feed.Group().Move()} {
				require.Greater(t, newestOf(t, store, id).Expires, newestOf(t, store, feed).Expires)
			}
		})
	}
}

// A rosterRefuser is a store that cannot write rosters.
type rosterRefuser struct{ inbox.Store }

func (s rosterRefuser) Put(ctx context.Context, e *inbox.Entry, q inbox.Quota, done func(inbox.Result)) {
	if e.To == storedAt(rosterLog) {
		done(inbox.Result{Err: errors.New("injected failure")})
		return
	}
	s.Store.Put(ctx, e, q, done)
}

func TestRosterThatCannotBeRenewedStillOutlastsEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store := inbox.NewMemory(nil)
		runWithTTL(t, store, 0, presentRoster)
		time.Sleep(300 * oneDay)
		runWithTTL(t, rosterRefuser{store}, 90*oneDay, postAlert)
		time.Sleep(10 * oneDay)
		runWithTTL(t, rosterRefuser{store}, 90*oneDay, func(owner *logPeer) { owner.refused(frame.CodeInternal, owner.entry(feed, "x")) })
	})
}
