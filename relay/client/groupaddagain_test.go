package client

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAddingAMemberAgainChangesNothing(t *testing.T) {
	for _, name := range []string{"owner", "admin", "not hosted"} {
		t.Run(name, func(t *testing.T) {
			withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
				agent, absent := owner.invite(t, 3), owner.invite(t, 4)
				backend := owner
				if name == "owner" {
					owner.host(t)
				} else if name == "admin" {
					backend = owner.inviteAdmin(t, 2)
				}
				// This starts a new epoch, so that the members have joined in an earlier one.
				require.NoError(t, owner.Remove(t.Context(), absentKeys(1)...))
				if name == "not hosted" { // such a group needs one new roster in each epoch
					require.NoError(t, owner.Add(t.Context(), agent.key))
				}
				quiesce()
				require.NoError(t, absent.Close())
				before := owner.state().Roster.ID
				for range 3 {
					agent.start()
					require.NoError(t, backend.Add(t.Context(), agent.key))
					quiesce()
				}
				require.Equal(t, before, owner.state().Roster.ID)
				require.Zero(t, r.inboxLen(absent.id))
				require.NoError(t, agent.Group.Err())

				require.NoError(t, agent.Leave(t.Context()))
				quiesce()
				require.NotContains(t, owner.Members(), agent.key)
			})
		})
	}
}

func TestAddingAnAbsentMemberAgainFillsNoInbox(t *testing.T) {
	withHost(t, func(t *testing.T, owner *teammate) {
		absent := owner.invite(t, 2)
		require.NoError(t, absent.Close())
		for range 10 {
			require.NoError(t, owner.Add(t.Context(), absent.key))
			quiesce()
		}
		require.Equal(t, 1, owner.r.inboxLen(absent.id))
	})
}

func TestAddingAgainRepeatsTheInvitation(t *testing.T) {
	withHost(t, func(t *testing.T, owner *teammate) {
		admin := owner.inviteAdmin(t, 2)
		require.NoError(t, owner.Close())
		var asked atomic.Int32
		bob := owner.meet(3, func(c *Config) {
			c.AcceptGroup = func(context.Context, Invitation) bool { return asked.Add(1) == 3 }
		})
		for range 3 {
			require.Error(t, bob.Group.Err())
			require.NoError(t, admin.Add(t.Context(), bob.key))
			quiesce()
		}
		require.NoError(t, bob.Group.Err())
	})
}

func TestAddingAgainRenewsAFrameForAnOrdinaryCard(t *testing.T) {
	withHost(t, func(t *testing.T, owner *teammate) {
		owner.r.withholdLastingCards(true)
		bob := owner.invite(t, 2)
		before := owner.state().Roster.ID
		require.NoError(t, owner.Add(t.Context(), bob.key))
		require.Equal(t, before, owner.state().Roster.Previous)
	})
}

func TestOnlyChangedSignalsAreMerged(t *testing.T) {
	for _, isDurable := range []bool{false, true} {
		withHost(t, func(t *testing.T, owner *teammate) {
			r := owner.r
			r.dialect.Durable = isDurable
			r.restartOnState(r.state)
			admin, absent := owner.inviteAdmin(t, 2), owner.invite(t, 3)
			require.NoError(t, owner.Close())
			require.NoError(t, absent.Close())
			for _, key := range absentKeys(4) {
				require.NoError(t, admin.Add(t.Context(), key))
				admin.start()
			}
			require.Equal(t, 1, r.inboxLen(absent.id))

			for range 2 {
				require.NoError(t, admin.Remove(t.Context(), absent.key))
				require.NoError(t, admin.Add(t.Context(), absent.key))
			}
			quiesce()
			require.Equal(t, 5, r.inboxLen(absent.id), "each removal and each invitation has its own signal")
		})
	}
}
