package storage

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay"
)

// These tests are about stores that are no inbox.Lister.

const catalogBucket = "brep-groups-v1"

func basicRig(t *testing.T, store inbox.Store, state inbox.State) *rig {
	return newRig(t, withLogs(struct{ inbox.Store }{store}, func(s *relay.Server) { s.State = state }))
}

func isCataloged(t *testing.T, state inbox.State) bool {
	address := firstRoster.Address()
	_, found, err := state.Get(t.Context(), catalogBucket, string(address[:]))
	require.NoError(t, err)
	return found
}

func TestBasicStoreListsGroupsAfterARestart(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, state := inbox.NewMemory(nil), inbox.NewMemoryState(nil)
		r := basicRig(t, store, state)
		assert.Empty(t, r.host().whyUnavailable("logs"))
		require.NoError(t, r.server.Close())

		r = basicRig(t, store, state)
		r.logPeer(groupOwner).requireGroup(firstRoster, true)
		member := r.logPeer(groupMember)
		member.requireGroup(firstRoster, false)
		member.leave(1)
		assert.Empty(t, member.groups())
	})
}

// The roster is that of an earlier release, or the State was lost.
func TestBasicStoreListsAnUncatalogedGroupOnceItIsUsed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, state := inbox.NewMemory(nil), inbox.NewMemoryState(nil)
		storeUnannounced(t, store, firstRoster)
		r := basicRig(t, store, state)
		owner := r.logPeer(groupOwner)
		assert.Empty(t, owner.groups())
		owner.must(owner.compare(firstRoster))
		require.NoError(t, r.server.Close())
		basicRig(t, store, state).logPeer(groupMember).requireGroup(firstRoster, false)
	})
}

// A pausingState holds up deletions from the catalog until resume is closed.
type pausingState struct {
	inbox.State
	resume chan struct{}
}

func (s pausingState) Delete(ctx context.Context, bucket, key string) error {
	if bucket == catalogBucket {
		<-s.resume
	}
	return s.State.Delete(ctx, bucket, key)
}

func TestCatalogForgetsAGroupWithoutRoster(t *testing.T) {
	for _, isCreatedAgain := range []bool{false, true} {
		synctest.Test(t, func(t *testing.T) {
			state := pausingState{inbox.NewMemoryState(nil), make(chan struct{})}
			r := basicRig(t, inbox.NewMemory(nil), state)
			r.host()
			require.NoError(t, r.server.Close())
			require.True(t, isCataloged(t, state))

			r = basicRig(t, inbox.NewMemory(nil), state)
			assert.Empty(t, r.logPeer(groupMember).groups())
			time.AfterFunc(time.Second, func() { close(state.resume) })
			if isCreatedAgain {
				r.host()
			}
			time.Sleep(2 * time.Second)
			assert.Equal(t, isCreatedAgain, isCataloged(t, state))
		})
	}
}

func TestGroupIsRefusedIfTheCatalogHasNoRoom(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		store, state := inbox.NewMemory(nil), &unwritableState{State: inbox.NewMemoryState(nil), err: inbox.ErrStorageFull}
		owner := basicRig(t, store, state).logPeer(groupOwner)
		owner.refused(frame.CodeStorageFull, owner.rosterFrame(firstRoster, false))
		stored, err := store.Addressees(t.Context())
		require.NoError(t, err)
		assert.Empty(t, stored)
	})
}
