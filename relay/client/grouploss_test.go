package client

import (
	"context"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay/client/internal/groupdriver"
	"github.com/sotto-relay/sotto/relay/client/internal/groups"
)

// withRecoveredOwner runs f with an owner that has only its identity, and two members who are offline. The last change
// was by an admin who did not know the owner's lasting card. logKeys are those that the group had.
func withRecoveredOwner(t *testing.T, f func(t *testing.T, owner, bob, carol *teammate, logKeys roster.LogKeys)) {
	withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
		r.withholdLastingCards(true)
		bob, carol, dave := owner.inviteAdmin(t, 2), owner.invite(t, 3), owner.invite(t, 4)
		require.NoError(t, owner.Close())
		require.NoError(t, bob.Remove(t.Context(), dave.key))
		quiesce()
		logKeys := bob.state().LogKeys
		require.Len(t, logKeys, 2)
		require.NoError(t, bob.Close())
		require.NoError(t, carol.Close())
		owner.store = inbox.NewMemoryState(nil)
		owner.start()
		require.ErrorIs(t, owner.Group.Err(), ErrNoGroupKey)
		f(t, owner, bob, carol, logKeys)
	})
}

func TestChangeWithoutKeyFails(t *testing.T) {
	withRecoveredOwner(t, func(t *testing.T, owner, bob, carol *teammate, logKeys roster.LogKeys) {
		before := owner.state().Roster.ID
		for _, err := range []error{owner.Remove(t.Context(), carol.key), owner.Remove(t.Context(), bob.key), owner.SetAdmins(t.Context())} {
			require.ErrorIs(t, err, ErrNoGroupKey)
			require.ErrorContains(t, err, "AcceptingLoss")
		}
		require.Equal(t, before, owner.state().Roster.ID)
	})
}

func TestChangeWaitsForKey(t *testing.T) {
	withRecoveredOwner(t, func(t *testing.T, owner, bob, carol *teammate, logKeys roster.LogKeys) {
		removed := make(chan error)
		go func() { removed <- owner.Remove(t.Context(), carol.key) }()
		time.Sleep(5 * time.Second)
		bob.start()
		require.NoError(t, <-removed)
		require.Subset(t, owner.invite(t, 5).state().LogKeys, logKeys)
	})
}

func TestKeyIsSuppliedAgain(t *testing.T) {
	testenv.Medium(t)
	withRecoveredOwner(t, func(t *testing.T, owner, bob, carol *teammate, logKeys roster.LogKeys) {
		bob.start()
		require.NoError(t, owner.Group.Err())
		require.NoError(t, owner.Close())
		require.NoError(t, bob.Remove(t.Context(), testenv.NumberedIdentity(9).Public()))
		owner.store = inbox.NewMemoryState(nil)
		owner.start()
		require.NoError(t, owner.Remove(t.Context(), carol.key))
	})
}

func TestNewDeviceSuppliesKey(t *testing.T) {
	withRecoveredOwner(t, func(t *testing.T, owner, bob, carol *teammate, logKeys roster.LogKeys) {
		require.NoError(t, bob.device().Group.Err())
		require.NoError(t, owner.Group.Err(), "the request has waited at the relay since before the device knew the group")
	})
}

func TestChangeAcceptingLoss(t *testing.T) {
	withRecoveredOwner(t, func(t *testing.T, owner, bob, carol *teammate, logKeys roster.LogKeys) {
		require.NoError(t, owner.AcceptingLoss().Remove(t.Context(), carol.key))
		require.Len(t, owner.state().LogKeys, 1)
		bob.start()
		requireTeam(t, owner, bob)
	})
}

func TestAdminWhoHasLeftIsAddedAgain(t *testing.T) {
	testenv.Medium(t)
	withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
		bob, carol := owner.inviteAdmin(t, 2), owner.inviteAdmin(t, 3)
		link := carol.newLink(t, LinkOptions{})
		require.NoError(t, owner.Close())
		require.NoError(t, bob.Leave(t.Context()))
		quiesce()
		require.NoError(t, carol.Add(t.Context(), bob.key))
		quiesce()
		require.NoError(t, bob.Group.Err())
		owner.start()
		requireTeam(t, owner, bob, carol)
		require.NoError(t, owner.ask(t, 4, link).outcome(t), "nobody was removed, so links hold")
	})
}

func TestSecondaryAddsMemberWhoHasLeft(t *testing.T) {
	withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
		bob, carol := owner.inviteAdmin(t, 2), owner.invite(t, 3)
		require.NoError(t, owner.Close())
		require.NoError(t, bob.Close())
		s := bob.secondary()
		require.NoError(t, s.Add(t.Context(), carol.key))
		epoch, _ := s.Epoch()
		require.EqualValues(t, 1, epoch, "adding a member that is there needs no epoch")

		require.NoError(t, carol.Leave(t.Context()))
		require.NoError(t, s.Add(t.Context(), carol.key))
		require.NoError(t, s.Close())
		owner.start()
		bob.start()
		requireTeam(t, owner, bob, carol)
	})
}

func TestRefusalIsRemembered(t *testing.T) {
	for name, isPrompted := range map[string]bool{"while being asked": true, "later": false} {
		t.Run(name, func(t *testing.T) {
			withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
				bob := owner.inviteAdmin(t, 2)
				var asked atomic.Int32
				var accepts atomic.Bool
				var carol *teammate
				carol = owner.meet(3, func(c *Config) {
					c.AcceptGroup = nil
					c.AcceptGroup = func(ctx context.Context, _ Invitation) bool {
						if asked.Add(1) == 1 && isPrompted {
							require.NoError(t, carol.Leave(ctx))
						}
						return accepts.Load()
					}
				})
				require.ErrorIs(t, carol.Leave(t.Context()), ErrNoGroupKey, "there is no invitation yet")
				require.NoError(t, owner.Close()) // so that carol stays listed
				require.NoError(t, bob.Add(t.Context(), carol.key))
				quiesce()
				require.NoError(t, carol.Leave(t.Context()))
				require.Empty(t, carol.Groups())

				carol.start()
				carol.store = inbox.NewMemoryState(nil) // another device
				carol.start()
				require.NoError(t, bob.Share(t.Context()))
				quiesce()
				require.Contains(t, bob.Members(), carol.key)
				require.EqualValues(t, 1, asked.Load())

				accepts.Store(true)
				require.NoError(t, bob.Add(t.Context(), carol.key))
				quiesce()
				owner.start()
				requireTeam(t, owner, bob, carol)
			})
		})
	}
}

func TestRefusalRemovesTheKey(t *testing.T) {
	withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
		bob := owner.inviteAdmin(t, 2)
		carol := owner.invite(t, 3, func(c *Config) { c.AcceptGroup = nil })
		require.NoError(t, carol.Leave(t.Context()))
		quiesce()
		requireTeam(t, owner, bob)
	})
}

// invitations has a stranger store n rosters that list a key, with key blocks of the largest size.
func (m *teammate) invitations(t *testing.T, n, members int, victim crypto.PublicKey) {
	keys := []crypto.PublicKey{victim}
	for i := range members - 1 {
		keys = append(keys, crypto.PublicKey{1, byte(i)})
	}
	draft := roster.Roster{Serial: 1, Epoch: 2000, Relay: m.connections.Current().Relay}
	for _, k := range keys {
		draft.Members = append(draft.Members, roster.Member{Key: k, Since: 1})
	}
	var logKeys roster.LogKeys
	for epoch := range uint32(1023) {
		logKeys = append(logKeys, roster.EpochKey{Epoch: epoch})
	}
	for range n {
		draft.Admins = roster.SignAdmins(m.id, randomID(), 1, keys)
		key, err := crypto.ParseGroupKey([]byte(string(draft.Admins.Group[:]) + "\x00\x00\x07\xd0" + strings.Repeat("k", 32)))
		require.NoError(t, err)
		draft.KeyBlock = roster.NewKeyBlock(draft.Address(), key, logKeys).Encode()
		signed, err := roster.Sign(m.id, draft)
		require.NoError(t, err)
		require.NoError(t, m.groups.driver.Rosters.Submit(m.connections.Current(), groups.Submit{Roster: signed}))
	}
}

// listed returns the first page of the relay's list of groups.
func (m *teammate) listed(t *testing.T) []logs.GroupRow {
	answer, err := m.requests.Do(t.Context(), logs.GroupsRequest(""))
	require.NoError(t, err)
	rows, _, err := logs.DecodeGroups(answer.Payload)
	require.NoError(t, err)
	return rows
}

func TestInvitationsArePaced(t *testing.T) {
	withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
		const invitations = 30
		bob, stranger := owner.inviteAdmin(t, 2), owner.meet(4)
		var got, asked atomic.Int64
		carol := owner.meet(3, filterIncoming(func(f *frame.Brep) bool {
			got.Add(int64(len(f.Payload)))
			return true
		}), func(c *Config) {
			c.AcceptGroup = func(_ context.Context, i Invitation) bool {
				if i.Owner == stranger.key {
					asked.Add(1)
				}
				return i.Owner == owner.key
			}
		})
		stranger.invitations(t, invitations, roster.MaxMembers, carol.key)
		got.Store(0)
		carol.start()
		require.NoError(t, carol.SyncGroups(t.Context()))
		require.Less(t, got.Load(), int64(150_000))

		require.NoError(t, owner.Close())
		require.NoError(t, bob.Add(t.Context(), carol.key))
		time.Sleep(90 * time.Second)
		require.NoError(t, carol.Group.Err(), "a new invitation goes before the stranger's")
		require.Less(t, asked.Load(), int64(invitations/2))

		time.Sleep(time.Hour)
		require.EqualValues(t, invitations, asked.Load())
	})
}

func TestFriendsInvitationIsFetchedFirst(t *testing.T) {
	testenv.Medium(t)
	withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
		carol, stranger := owner.meet(3), owner.meet(4)
		require.NoError(t, carol.Close())
		owner.invitations(t, 1, roster.MaxMembers, carol.key)
		time.Sleep(time.Second)
		stranger.invitations(t, 40, roster.MaxMembers, carol.key)
		for _, g := range stranger.listed(t) { // these signals arrive before the list
			stranger.post(groupdriver.Name{Owner: g.Owner, ID: g.ID}, groups.Letter{Kind: groups.ChangedSignal, Peer: carol.key})
		}
		quiesce()
		for range 3 { // devices
			carol.store = inbox.NewMemoryState(nil)
			carol.start()
			require.Len(t, carol.Groups(), 1)
		}
	})
}

func TestAcceptedInvitationsAreNotPaced(t *testing.T) {
	withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
		carol := owner.meet(3)
		owner.invitations(t, 20, 1, carol.key) // their key blocks alone are ten times the allowance
		carol.start()
		require.Len(t, carol.Groups(), 20)
	})
}

func TestWaitingKeyDoesNotUndoALeaving(t *testing.T) {
	withHost(t, func(t *testing.T, owner *teammate) {
		var isOff atomic.Bool
		var invitations atomic.Int32
		phone := owner.invite(t, 2, shared, offlineWhile(&isOff), func(c *Config) {
			c.AcceptGroup = func(context.Context, Invitation) bool { return invitations.Add(1) > 0 }
		})
		isOff.Store(true)
		owner.r.restartOnState(owner.r.state)
		require.NoError(t, owner.Remove(t.Context()))
		quiesce()
		key := groups.Letter{Kind: groups.KeyLetter, Peer: phone.key, Key: owner.state().Latest(), Marked: true}
		require.Empty(t, owner.groups.driver.Mail.Send(t.Context(), owner.name, true, []groups.Letter{key}))
		quiesce()
		require.NoError(t, phone.Leave(t.Context()))
		require.NoError(t, owner.Close())
		isOff.Store(false)
		time.Sleep(5 * time.Minute)
		require.EqualValues(t, 1, invitations.Load(), "nobody has added it again")
		owner.start()
		time.Sleep(time.Minute)
		require.Empty(t, owner.Members())
	})
}
