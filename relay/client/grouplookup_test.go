package client

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/brepstore"
)

// A cardState fails to read cards while its database is down.
type cardState struct {
	inbox.State
	db *database
}

func (s cardState) Get(ctx context.Context, bucket, key string) ([]byte, bool, error) {
	if strings.Contains(bucket, "cards") {
		return databaseState(s).Get(ctx, bucket, key)
	}
	return s.State.Get(ctx, bucket, key)
}

// A flakyState fails a given number of reads about one key.
type flakyState struct {
	inbox.State
	key      crypto.PublicKey
	failures atomic.Int32
}

func (s *flakyState) Get(ctx context.Context, bucket, key string) ([]byte, bool, error) {
	if key == string(s.key[:]) && strings.Contains(bucket, "cards") && s.failures.Add(-1) >= 0 {
		return nil, false, errDatabase
	}
	return s.State.Get(ctx, bucket, key)
}

// withUnknownCards runs f with an admin who has not looked up any card yet, and the database that has the cards.
func withUnknownCards(t *testing.T, f func(t *testing.T, db *database, owner, admin, bob, carol *teammate)) {
	withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
		db := new(database)
		r.restartOnState(cardState{r.state, db})
		bob, carol := owner.invite(t, 3), owner.invite(t, 4)
		f(t, db, owner, owner.inviteAdmin(t, 2), bob, carol)
	})
}

func TestKeyBlockOutlastsAFailedLookup(t *testing.T) {
	for _, isCut := range []bool{false, true} {
		withUnknownCards(t, func(t *testing.T, db *database, owner, admin, bob, carol *teammate) {
			db.failFor(100 * time.Millisecond)
			if isCut {
				time.AfterFunc(50*time.Millisecond, func() {
					owner.r.stop()
					owner.r.start()
				})
			}
			require.NoError(t, admin.Remove(t.Context(), carol.key))
			require.NoError(t, admin.Close())
			require.NotZero(t, db.failures.Load())
			time.Sleep(10 * time.Second)
			require.NoError(t, owner.Group.Err())
			require.NoError(t, bob.Group.Err())
			require.True(t, admin.hasLastingFrame(t, bob))
		})
	}
}

func TestChangeFailsIfCardsCannotBeLookedUp(t *testing.T) {
	for _, hasLastingCards := range []bool{true, false} {
		withUnknownCards(t, func(t *testing.T, db *database, owner, admin, bob, carol *teammate) {
			if !hasLastingCards {
				state := &withholdingState{State: owner.r.state}
				state.withholds.Store(true)
				owner.r.restartOnState(state)
			}
			db.down.Store(true)
			require.ErrorIs(t, admin.Remove(t.Context(), carol.key), ErrTemporary)
			requireTeam(t, owner, admin, bob, carol)
		})
	}
}

func TestFailedLookupDoesNotWeakenAKeyLetter(t *testing.T) {
	withHost(t, func(t *testing.T, owner *teammate) {
		dave := owner.meet(5)
		require.NoError(t, dave.Close())
		state := &flakyState{State: owner.r.state, key: dave.key}
		owner.r.restartOnState(state)
		require.NoError(t, owner.r.state.Delete(t.Context(), brepstore.CardsBucket, string(dave.key[:]))) // it has expired
		var isWeakened atomic.Bool
		watch := func(c *Config) {
			c.Trace = &Trace{Sealed: func(to crypto.PublicKey, _ [16]byte, suite crypto.Suite) {
				if to == dave.key && suite == crypto.SuiteX25519 {
					isWeakened.Store(true)
				}
			}}
		}
		owner.set = allOf(watch, beforeRosters(func() { state.failures.Store(1) }))
		owner.start()
		require.NoError(t, owner.Add(t.Context(), dave.key))
		time.Sleep(2 * time.Minute)
		require.Negative(t, state.failures.Load(), "the lookup has been repeated")
		require.False(t, isWeakened.Load())
	})
}

func TestResealingOutlastsAFailedLookup(t *testing.T) {
	withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
		r.withholdLastingCards(true)
		bob := owner.invite(t, 2)
		owner.host(t)
		require.NoError(t, bob.Close())
		require.NoError(t, owner.Close())
		r.withholdLastingCards(false)
		state := &flakyState{State: r.state, key: bob.key}
		r.restartOnState(state)
		state.failures.Store(2)
		owner.start()
		require.False(t, owner.hasLastingFrame(t, bob))
		time.Sleep(3 * time.Minute)
		require.True(t, owner.hasLastingFrame(t, bob))
	})
}
