package client

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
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
