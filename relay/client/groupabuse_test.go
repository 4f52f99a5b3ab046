package client

import (
	"context"
	"math"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay/client/internal/groupdriver"
	"github.com/sotto-relay/sotto/relay/client/internal/groups"
)

// post sends any letter about a group.
func (m *teammate) post(n groupdriver.Name, l groups.Letter) {
	m.groups.driver.Mail.Send(context.Background(), n, false, []groups.Letter{l})
}

func TestAdminCannotSignRosterWithoutHost(t *testing.T) {
	withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
		bob := owner.inviteAdmin(t, 2)
		bad := bob.successor(t, func(r *roster.Roster) { r.Relay, r.KeyBlock, r.Epoch = crypto.PublicKey{}, nil, math.MaxUint32 })
		bob.post(owner.name, groups.Letter{Kind: groups.Evidence, Peer: owner.key, Roster: bad})
		quiesce()
		owner.start()
		assert.NoError(t, owner.Group.Err())
		assert.NoError(t, owner.SetAdmins(t.Context()))
		assert.NoError(t, owner.Remove(t.Context(), bob.key))
	})
}

func TestSignalsDoNotHoldUpRemove(t *testing.T) {
	withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
		bob := owner.inviteAdmin(t, 2)
		stranger := owner.meet(9)
		owner.set = editReplies(func(*logs.Reply) { time.Sleep(100 * time.Millisecond) })
		owner.start()
		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		defer cancel()
		go func() {
			for ctx.Err() == nil {
				stranger.post(owner.name, groups.Letter{Kind: groups.HostSignal, Peer: owner.key})
				time.Sleep(70 * time.Millisecond)
			}
		}()
		time.Sleep(time.Second)
		assert.NoError(t, owner.Remove(ctx, bob.key))
		cancel()
		time.Sleep(time.Minute)
	})
}

func TestOpenInvitationDoesNotBlockTheInbox(t *testing.T) {
	testenv.Medium(t)
	withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
		asked := make(chan Invitation, 10)
		carol, friend := owner.meet(3, askUser(asked, nil)), owner.meet(4)
		require.NoError(t, owner.Add(t.Context(), carol.key))
		<-asked
		for range windowLetters + 5 {
			owner.post(owner.name, groups.Letter{Kind: groups.HostSignal, Peer: carol.key})
			time.Sleep(50 * time.Millisecond)
		}
		_, err := friend.Send(t.Context(), carol.key, Text("hello"))
		require.NoError(t, err)
		time.Sleep(10 * time.Minute)
		assert.EqualValues(t, 1, carol.Stats().Letters)
	})
}

func TestSecondaryComparesAgainAfterReconnect(t *testing.T) {
	for _, lose := range []bool{false, true} {
		withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
			var drop atomic.Bool
			bob := owner.inviteAdmin(t, 2)
			drop.Store(lose)
			bob.set = allOf(func(c *Config) { c.Secondary = true }, filterIncoming(func(f *frame.Brep) bool { return f.Type != frame.TypeLogReply || !drop.Load() }))
			bob.start()
			s := bob.listen(t, "t", NamesClear)
			owner.say(t, "t", "one", NamesClear)
			require.Equal(t, lose, len(told(t, s)) == 0)
			r.stop()
			drop.Store(false)
			r.start()
			time.Sleep(5 * time.Minute)
			owner.say(t, "t", "two", NamesClear)
			time.Sleep(5 * time.Minute)
			assert.Contains(t, words(told(t, s)), "two", "lose=%v", lose)
		})
	}
}

func crowdOf(t *testing.T, n int) (crowd []crypto.PublicKey) {
	for range n {
		crowd = append(crowd, testenv.Identity(t).Public())
	}
	return crowd
}

func TestAllOfALargeRemovalAreTold(t *testing.T) {
	testenv.Medium(t)
	withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
		bob, crowd := owner.invite(t, 2), crowdOf(t, 256)
		require.NoError(t, owner.Add(t.Context(), crowd...))
		time.Sleep(time.Minute)
		require.NoError(t, owner.Remove(t.Context(), append(keysOf(bob), crowd...)...))
		time.Sleep(time.Hour)
		assert.ErrorIs(t, bob.Group.Err(), ErrRemoved)
	})
}

func TestOldRosterOfLargeGroupRemovesNobody(t *testing.T) {
	testenv.Medium(t)
	withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
		eve, crowd := owner.invite(t, 2), crowdOf(t, 255)
		require.NoError(t, owner.Remove(t.Context()))
		quiesce()
		old := eve.state().Roster
		carol := owner.invite(t, 3)
		require.NoError(t, owner.Add(t.Context(), crowd...))
		time.Sleep(time.Minute)
		require.NoError(t, owner.Remove(t.Context(), crowd...))
		time.Sleep(time.Minute)
		requireTeam(t, owner, eve, carol)
		eve.post(owner.name, groups.Letter{Kind: groups.Evidence, Peer: owner.key, Roster: old, Removals: []roster.Removal{{Key: carol.key, Epoch: old.Epoch}}})
		time.Sleep(time.Minute)
		assert.NoError(t, carol.Group.Err())
		assert.Len(t, owner.Members(), 2)
	})
}

func TestRefusedInvitationCostsLittle(t *testing.T) {
	withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
		var got atomic.Int64
		carol := owner.meet(3, filterIncoming(func(f *frame.Brep) bool { got.Add(int64(len(f.Payload))); return true }))
		stranger := owner.meet(4)
		block := append([]byte{0, 0, 128, 0}, make([]byte, 32<<10)...) // the relay accepts only a block that parses
		for range 5 {
			signed, err := roster.Sign(stranger.id, roster.Roster{Admins: roster.SignAdmins(stranger.id, randomID(), 1, nil), Serial: 1, Epoch: 1,
				Relay: owner.connections.Current().Relay, Members: []roster.Member{{Key: carol.key, Since: 1}}, KeyBlock: block})
			require.NoError(t, err)
			conn := stranger.connections.Current()
			require.NoError(t, stranger.groups.driver.Rosters.Submit(conn, groups.Submit{Roster: signed}))
		}
		for range 2 {
			got.Store(0)
			carol.start()
			time.Sleep(time.Minute)
			assert.Less(t, got.Load(), int64(20<<10))
		}
	})
}

func TestFormerMemberCannotInventRemoval(t *testing.T) {
	withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
		bob, eve, carol := owner.inviteAdmin(t, 2), owner.invite(t, 4), owner.meet(3)
		before := r.rosterEntries(owner.Group)
		require.NoError(t, owner.Close())
		require.NoError(t, eve.Close())
		require.NoError(t, bob.Add(t.Context(), carol.key))
		quiesce()
		require.NoError(t, bob.Close())
		require.NoError(t, carol.Close())
		r.restartWith(before)
		owner.start()
		eve.start()
		require.NoError(t, owner.Remove(t.Context()))
		quiesce()
		old := eve.state().Roster
		bob.start()
		carol.start()
		time.Sleep(time.Hour)
		require.NoError(t, owner.Remove(t.Context(), eve.key))
		requireTeam(t, owner, bob, carol)
		eve.post(owner.name, groups.Letter{Kind: groups.Evidence, Peer: owner.key, Roster: old, Removals: []roster.Removal{{Key: carol.key, Epoch: old.Epoch}}})
		time.Sleep(time.Minute)
		assert.NoError(t, carol.Group.Err())
	})
}
