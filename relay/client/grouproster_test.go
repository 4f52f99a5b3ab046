package client

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client/internal/exchange"
	"github.com/sotto-relay/sotto/relay/client/internal/groupdriver"
	"github.com/sotto-relay/sotto/relay/client/internal/groups"
)

// withRosters runs f with a relay that keeps rosters, and the owner of a new group.
func withRosters(t *testing.T, f func(t *testing.T, r *rig, owner *teammate)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.dialect.Logs, r.state, r.fullStore = true, &withholdingState{State: inbox.NewMemoryState(nil)}, true
		f(t, r, newOwner(t, r.start()))
	})
}

// inviteAdmin is invite for an admin.
func (m *teammate) inviteAdmin(t *testing.T, seed byte, options ...func(*Config)) *teammate {
	t.Helper()
	admin := m.invite(t, seed, options...)
	require.NoError(t, m.SetAdmins(t.Context(), append(m.Admins(), admin.key)...))
	quiesce()
	return admin
}

// requireTeam checks that the owner and the members list just these members, and have the same key.
func requireTeam(t *testing.T, owner *teammate, members ...*teammate) {
	t.Helper()
	quiesce()
	for i, m := range append(members, owner) {
		require.NoError(t, m.Group.Err(), i)
		require.ElementsMatch(t, keysOf(members...), m.Members(), i)
		require.True(t, owner.state().Latest().Equal(m.state().Latest()), i)
	}
}

// backup returns a function that restarts m with its group as it is now.
func (m *teammate) backup(t *testing.T) (restore func()) {
	bucket, key := groupRecord(m.Client, m.name)
	record, _, err := m.store.Get(t.Context(), bucket, key)
	require.NoError(t, err)
	return func() {
		require.NoError(t, m.Close())
		require.NoError(t, m.store.Put(t.Context(), bucket, key, record))
		m.start()
	}
}

// rosterEntries returns what the relay stores of a group's roster.
func (r *rig) rosterEntries(g *Group) (all []*inbox.Entry) {
	id := g.name.Address().Roster()
	for e, err := range r.store.Entries(r.t.Context(), relay.Address{Realm: relay.RealmLog, Name: string(id[:])}, 0) {
		require.NoError(r.t, err)
		all = append(all, e)
	}
	return all
}

// restartWith restarts the relay with nothing but these entries, and lets the clients reconnect.
func (r *rig) restartWith(entries []*inbox.Entry) {
	r.stop()
	r.store = inbox.NewMemory(nil)
	for _, e := range entries {
		r.store.Put(r.t.Context(), e, inbox.Quota{}, func(res inbox.Result) { assert.NoError(r.t, res.Err) })
	}
	r.start()
	time.Sleep(time.Minute)
}

// editReplies lets a function change the LOG_REPLY frames that a client gets.
func editReplies(edit func(*logs.Reply)) func(*Config) {
	return filterIncoming(func(f *frame.Brep) bool {
		if reply, err := logs.DecodeReply(f.Payload); f.Type == frame.TypeLogReply && err == nil {
			edit(&reply)
			f.Payload = reply.Append(nil)
		}
		return true
	})
}

// successor returns the next roster as m could sign it, after a change.
func (m *teammate) successor(t *testing.T, change func(*roster.Roster)) *roster.Roster {
	next := *m.state().Roster
	next.Serial, next.Previous = next.Serial+1, next.ID
	change(&next)
	signed, err := roster.Sign(m.id, next)
	require.NoError(t, err)
	return signed
}

func twoDaysAhead(r *roster.Roster) { r.Epoch = uint32(time.Now().Add(48 * time.Hour).Unix()) }

func TestMembersAndNoticeOfRemoval(t *testing.T) {
	withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
		bob, carol := owner.invite(t, 2), owner.invite(t, 3)
		requireTeam(t, owner, bob, carol)
		require.NoError(t, carol.Close())
		require.NoError(t, owner.Remove(t.Context(), carol.key))
		for range 2 { // the second time from the Store
			carol.start()
			require.ErrorIs(t, carol.Group.Err(), ErrRemoved)
			require.Empty(t, carol.Groups())
		}
		_, err := carol.Publish(t.Context(), "t", []byte("x"), carol.writing(NamesClear))
		require.ErrorIs(t, err, ErrRemoved)
		requireTeam(t, owner, bob)

		require.NoError(t, owner.Add(t.Context(), carol.key))
		requireTeam(t, owner, bob, carol)
		require.Len(t, carol.Groups(), 1)
		require.Empty(t, r.rosterEntries(owner.Group), "the relay learns no members without admins or logs")
	})
}

func TestAdminWhileOwnerIsAway(t *testing.T) {
	withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
		bob, carol, dave, eve := owner.inviteAdmin(t, 2), owner.inviteAdmin(t, 3), owner.invite(t, 4), owner.meet(5)
		require.ErrorIs(t, owner.SetAdmins(t.Context(), eve.key), groups.ErrAdminUnlisted)
		require.NoError(t, owner.Close())
		require.ErrorIs(t, dave.Add(t.Context(), eve.key), ErrNotOwner)
		require.ErrorIs(t, bob.Remove(t.Context(), carol.key), ErrNotOwner)
		require.ErrorIs(t, bob.SetAdmins(t.Context(), dave.key), ErrNotOwner)
		require.NoError(t, bob.Add(t.Context(), eve.key))
		require.NoError(t, bob.Remove(t.Context(), dave.key))
		quiesce()
		require.ErrorIs(t, dave.Group.Err(), ErrRemoved)
		require.ElementsMatch(t, keysOf(bob, carol), eve.Admins())
		owner.start()
		requireTeam(t, owner, bob, carol, eve)

		require.NoError(t, owner.Remove(t.Context(), bob.key))
		requireTeam(t, owner, carol, eve)
		require.Equal(t, keysOf(carol), eve.Admins())
		require.ErrorIs(t, bob.Add(t.Context(), dave.key), ErrRemoved)
	})
}

func TestLeave(t *testing.T) {
	withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
		bob, carol := owner.invite(t, 2), owner.invite(t, 3)
		require.NoError(t, carol.Leave(t.Context()))
		require.ErrorIs(t, carol.Group.Err(), ErrRemoved)
		requireTeam(t, owner, bob)
		require.Greater(t, owner.state().Epoch(), uint32(1))
		require.NoError(t, owner.Add(t.Context(), carol.key))
		require.NoError(t, owner.SetAdmins(t.Context(), bob.key))
		requireTeam(t, owner, bob, carol)

		// An admin removes a member. The owner gets the request late, when the member is back.
		require.NoError(t, owner.Close())
		require.NoError(t, carol.Leave(t.Context()))
		quiesce()
		require.Equal(t, keysOf(bob), bob.Members())
		require.NoError(t, bob.Add(t.Context(), carol.key))
		owner.start()
		requireTeam(t, owner, bob, carol)

		require.NoError(t, bob.Leave(t.Context()))
		requireTeam(t, owner, carol)
		require.Empty(t, carol.Admins())
	})
}

func TestOwnerLeavesEmptyGroup(t *testing.T) {
	for _, invite := range []func(*teammate, *testing.T, byte, ...func(*Config)) *teammate{(*teammate).invite, (*teammate).inviteAdmin} {
		withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
			bob := invite(owner, t, 2)
			require.ErrorContains(t, owner.Leave(t.Context()), "remove them first")
			require.NoError(t, owner.Remove(t.Context(), bob.key))
			retain(t, owner.Client, owner.Group, "door", "shut", NamesBlinded)
			require.NoError(t, owner.Leave(t.Context()))
			owner.start()
			require.NoError(t, owner.Leave(t.Context()))
			require.ErrorIs(t, owner.Add(t.Context(), bob.key), ErrRemoved)
			require.Empty(t, owner.Groups())
			require.Empty(t, told(t, listen(t, bob.Client, "#")))
		})
	}
}

func TestSignalsWithoutAuthority(t *testing.T) {
	withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
		bob, carol, dave, stranger := owner.inviteAdmin(t, 2), owner.inviteAdmin(t, 3), owner.invite(t, 4), owner.meet(5)
		signal := func(from, to *teammate, kind roster.SignalKind) {
			letters := []groups.Letter{{Kind: groups.Kind(kind), Peer: to.key, Epoch: 2}}
			require.Empty(t, from.groups.driver.Mail.Send(t.Context(), owner.name, false, letters))
		}
		signal(dave, bob, roster.Removed)
		signal(bob, carol, roster.Removed)
		signal(bob, owner, roster.Removed)
		for kind := range roster.NeedKey + 1 {
			signal(stranger, owner, kind)
			signal(stranger, dave, kind)
		}
		requireTeam(t, owner, bob, carol, dave)
		require.ErrorIs(t, stranger.Group.Err(), ErrNoGroupKey)
	})
}

func TestUnwantedInvitationLeavesNothing(t *testing.T) {
	withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
		bob, carol := owner.inviteAdmin(t, 2), owner.meet(3, func(c *Config) { c.AcceptGroup = nil })
		require.NoError(t, bob.Add(t.Context(), carol.key))
		quiesce()
		require.NotZero(t, carol.Stats().Dropped)
		require.Empty(t, carol.Groups())
		require.Zero(t, r.inboxLen(carol.id))
		require.Zero(t, carol.groups.driver.Machines(), "a stranger must not take memory")
	})
}

// Ephemeral messages are outside the relay's window, so they could fill the queue of jobs.
func TestEphemeralSignalIsDropped(t *testing.T) {
	withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
		bob := owner.invite(t, 2)
		prefix, content := roster.Signal{Kind: roster.Leave, Group: owner.name.Address(), Epoch: 1}.Encode()
		_, err := bob.sender.send(t.Context(), owner.key, Content{Content: content}, sendOptions{ephemeral: true, idPrefix: string(prefix)})
		require.NoError(t, err)
		requireTeam(t, owner, bob)
		require.EqualValues(t, 1, owner.Stats().Dropped)
	})
}

func TestTwoAdminsAtOnce(t *testing.T) {
	withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
		var refusals atomic.Int32
		slow := editReplies(func(reply *logs.Reply) {
			time.Sleep(10 * time.Millisecond)
			if reply.Code == frame.CodeExpired {
				refusals.Add(1)
			}
		})
		bob, carol, dave, eve := owner.inviteAdmin(t, 2, slow), owner.inviteAdmin(t, 3, slow), owner.invite(t, 4), owner.meet(5)
		var both sync.WaitGroup
		both.Go(func() { assert.NoError(t, bob.Remove(t.Context(), dave.key)) })
		both.Go(func() { assert.NoError(t, carol.Add(t.Context(), eve.key)) })
		both.Wait()
		requireTeam(t, owner, bob, carol, eve)
		require.ErrorIs(t, dave.Group.Err(), ErrRemoved)
		require.EqualValues(t, 1, refusals.Load())
	})
}

func TestCrashAfterRelayAcceptedChange(t *testing.T) {
	testenv.Medium(t)
	for _, byOwner := range []bool{true, false} {
		withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
			bob, carol := owner.inviteAdmin(t, 2), owner.invite(t, 3)
			m := bob
			if byOwner {
				m = owner
			}
			store := &crashingState{State: m.store}
			m.store = store
			m.start()
			require.NoError(t, m.Share(t.Context())) // so that it has stored the cards
			quiesce()
			store.crashAfter(1) // the epoch, which is stored before the roster is submitted
			require.ErrorIs(t, m.Remove(t.Context(), carol.key), errDisk)
			m.store = store.State
			m.start()
			requireTeam(t, owner, bob)
			require.ErrorIs(t, carol.Group.Err(), ErrRemoved)
		})
	}
}

// A crashingState loses all writes after some more to groups.
type crashingState struct {
	inbox.State
	left atomic.Int32 // one more than the writes that succeed, or zero for no limit
}

func (s *crashingState) crashAfter(writes int32) { s.left.Store(writes + 1) }

func (s *crashingState) Put(ctx context.Context, bucket, key string, value []byte) error {
	if s.left.Load() == 1 {
		return errDisk
	} else if s.left.Load() > 1 && strings.HasPrefix(bucket, groupsBucket) {
		s.left.Add(-1)
	}
	return s.State.Put(ctx, bucket, key, value)
}

func TestCrashBeforeTellingMembers(t *testing.T) {
	testenv.Medium(t)
	for _, invite := range []func(*teammate, *testing.T, byte, ...func(*Config)) *teammate{(*teammate).invite, (*teammate).inviteAdmin} {
		withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
			bob, carol := invite(owner, t, 2), owner.invite(t, 3)
			store := &crashingState{State: owner.store}
			owner.store = store
			owner.start()
			if store.crashAfter(1); owner.state().IsHosted() {
				store.crashAfter(2)
			}
			require.Error(t, owner.Remove(t.Context(), carol.key))
			require.NotContains(t, owner.Members(), carol.key)
			require.NoError(t, owner.Close())
			quiesce()
			require.True(t, carol.state().IsJoined())
			owner.store = store.State
			owner.start()
			requireTeam(t, owner, bob)
			require.ErrorIs(t, carol.Group.Err(), ErrRemoved)

			require.NoError(t, bob.Close())
			owner.start()
			require.Zero(t, r.inboxLen(bob.id), "the members are told only once")
		})
	}
}

func TestRestoredOwnerAndAdmin(t *testing.T) {
	testenv.Medium(t)
	withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
		carol, dave := owner.invite(t, 3), owner.invite(t, 4)
		beforeHosting := owner.backup(t)
		bob := owner.inviteAdmin(t, 2)
		restoreOwner, restoreAdmin := owner.backup(t), bob.backup(t)
		require.NoError(t, bob.Remove(t.Context(), carol.key))
		quiesce()
		restoreAdmin()
		restoreOwner()
		requireTeam(t, owner, bob, dave)

		beforeHosting()
		require.NoError(t, owner.Remove(t.Context(), dave.key))
		requireTeam(t, owner, bob)
		require.Equal(t, keysOf(bob), owner.Admins())
		require.ErrorIs(t, carol.Group.Err(), ErrRemoved)
	})
}

func TestRestoredOwnerWithoutHostedRoster(t *testing.T) {
	withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
		bob, carol := owner.invite(t, 2), owner.invite(t, 3)
		restore := owner.backup(t)
		owner.invite(t, 4)
		require.NoError(t, owner.Remove(t.Context(), carol.key))
		restore()
		require.NoError(t, owner.Remove(t.Context(), carol.key))
		requireTeam(t, owner, bob)
	})
}

func TestMemberRepairsRelay(t *testing.T) {
	testenv.Medium(t)
	withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
		bob, carol, dave := owner.inviteAdmin(t, 2), owner.invite(t, 3), owner.invite(t, 4)
		old := r.rosterEntries(owner.Group)
		require.NoError(t, bob.Remove(t.Context(), dave.key))
		require.NoError(t, bob.Share(t.Context()))
		quiesce()
		require.NoError(t, errors.Join(owner.Close(), bob.Close()))
		for _, entries := range [][]*inbox.Entry{old, nil} {
			r.restartWith(entries)
			conn := carol.connections.Current()
			hosted := carol.groups.driver.Rosters.Fetch(conn, carol.name.Address(), groups.Fetch{Whole: true})
			require.NoError(t, hosted.Err)
			require.Equal(t, bob.state().Roster.ID, hosted.Roster.ID)
		}
		owner.start()
		bob.start()
		require.NoError(t, bob.Add(t.Context(), dave.key))
		requireTeam(t, owner, bob, carol, dave)
	})
}

func TestRemovalSurvivesForkAtRestoredRelay(t *testing.T) {
	testenv.Medium(t)
	withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
		bob, dave, eve := owner.inviteAdmin(t, 2), owner.invite(t, 4, ignoreSignals), owner.meet(5)
		old := r.rosterEntries(owner.Group)
		require.NoError(t, owner.Close())
		require.NoError(t, bob.Remove(t.Context(), dave.key))
		require.NoError(t, bob.Close())
		r.restartWith(old)
		owner.start()
		require.NoError(t, owner.Add(t.Context(), eve.key))
		bob.start()
		requireTeam(t, owner, bob, eve)
		require.Less(t, dave.state().KeyEpoch(), owner.state().KeyEpoch())
	})
}

func TestRemovalOutweighsAnEarlierAdditionWithALaterEpoch(t *testing.T) {
	testenv.Medium(t)
	withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
		bob, dave := owner.inviteAdmin(t, 2), owner.invite(t, 4)
		old := r.rosterEntries(owner.Group)
		require.NoError(t, errors.Join(owner.Close(), dave.Close()))
		for range 90 { // each takes the epoch a second further ahead of the time
			require.NoError(t, bob.Remove(t.Context(), dave.key))
		}
		require.NoError(t, bob.Add(t.Context(), dave.key))
		require.NoError(t, bob.Close())

		r.restartWith(old)
		owner.start()
		require.NoError(t, owner.Remove(t.Context(), dave.key))
		require.Less(t, owner.state().Epoch(), bob.state().Epoch())
		bob.start()
		requireTeam(t, owner, bob)

		require.NoError(t, owner.Close())
		require.NoError(t, bob.Add(t.Context(), dave.key))
		require.NoError(t, bob.Share(t.Context()))
		owner.start()
		quiesce()
		require.ElementsMatch(t, keysOf(bob, dave), owner.Members(), "an addition that follows the removal holds")
	})
}

func TestRelayWithoutTheRoster(t *testing.T) {
	testenv.Medium(t)
	withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
		bob, carol := owner.inviteAdmin(t, 2), owner.invite(t, 3)
		reconnect := func() {
			require.NoError(t, errors.Join(owner.Close(), bob.Close(), carol.Close()))
			r.restartWith(nil)
			owner.start()
			bob.start()
			s := owner.listen(t, "t", NamesBlinded)
			bob.say(t, "t", "topics work", NamesBlinded)
			require.Equal(t, []string{"topics work"}, words(told(t, s)))
		}
		r.dialect.Logs = false
		reconnect()
		require.ErrorIs(t, bob.Remove(t.Context(), carol.key), exchange.ErrUnsupported)
		other, err := owner.NewGroup(t.Context())
		require.NoError(t, err)
		require.NoError(t, other.Add(t.Context(), bob.key))
		require.ErrorIs(t, other.SetAdmins(t.Context(), bob.key), exchange.ErrUnsupported)

		r.dialect.Logs, r.dialect.Identity = true, testenv.NumberedIdentity(relaySeed+1)
		reconnect()
		require.ErrorIs(t, bob.Remove(t.Context(), carol.key), groups.ErrOtherRelay)
		require.Empty(t, r.rosterEntries(owner.Group))
		require.Len(t, bob.Members(), 2)
	})
}

func TestRelaySendsOlderOrInvalidRoster(t *testing.T) {
	withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
		var lie atomic.Pointer[[]byte]
		bob := owner.inviteAdmin(t, 2, editReplies(func(reply *logs.Reply) {
			if payload := lie.Load(); payload != nil {
				f := frame.Brep{Type: frame.TypeRoster, Payload: append([]byte{0}, *payload...)}
				reply.Entries = []logs.Entry{{Seq: 1, Frame: f.Append(nil)}}
			}
		}))
		carol := owner.invite(t, 3)
		whole := func(r *roster.Roster) []byte { return slices.Concat(r.Encoded, r.KeyBlock) }
		older := whole(owner.state().Roster)
		require.NoError(t, owner.Remove(t.Context(), carol.key))
		quiesce()
		forged := whole(owner.successor(t, func(*roster.Roster) {}))
		forged[len(owner.state().Roster.Encoded)-1] ^= 1
		lie.Store(&older)
		require.NoError(t, bob.change(t.Context(), groups.Compare))
		requireTeam(t, owner, bob)
		for _, c := range []struct {
			payload []byte
			want    error
		}{
			{forged, roster.ErrSignature},
			{older[:100], roster.ErrMalformed},
			{whole(owner.successor(t, twoDaysAhead)), roster.ErrEpoch},
			{whole(owner.successor(t, func(r *roster.Roster) { r.Relay = carol.key })), groupdriver.ErrRelayRoster},
		} {
			lie.Store(&c.payload)
			require.ErrorIs(t, bob.Add(t.Context(), carol.key), c.want)
			requireTeam(t, owner, bob)
		}
	})
}

func TestRelayRefusesBadRosters(t *testing.T) {
	withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
		bob := owner.inviteAdmin(t, 2)
		damaged := *bob.successor(t, func(*roster.Roster) {})
		damaged.KeyBlock = []byte("another")
		for want, bad := range map[string]*roster.Roster{
			"more than a day ahead": bob.successor(t, twoDaysAhead),
			"malformed roster":      &damaged,
			"too-large":             bob.successor(t, func(r *roster.Roster) { r.KeyBlock = make([]byte, 1<<20) }),
		} {
			repair := groups.Submit{Roster: bad, Repair: true}
			require.ErrorContains(t, bob.groups.driver.Rosters.Submit(bob.connections.Current(), repair), want)
		}
		require.NoError(t, owner.Remove(t.Context(), bob.key))
		requireTeam(t, owner)
	})
}

func TestLetterWithEpochFarAhead(t *testing.T) {
	withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
		bob := owner.inviteAdmin(t, 2)
		_, err := owner.Send(t.Context(), bob.key, Content{Content: roster.Content(owner.state().Latest(), owner.successor(t, twoDaysAhead))})
		require.NoError(t, err)
		requireTeam(t, owner, bob)
		require.EqualValues(t, 1, bob.Stats().Dropped)
	})
}

func TestMemberSuppliesLostKey(t *testing.T) {
	withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
		r.withholdLastingCards(true)
		bob, carol := owner.inviteAdmin(t, 2), owner.invite(t, 3)
		require.NoError(t, errors.Join(owner.Close(), bob.Close()))
		carol.store = inbox.NewMemoryState(nil)
		carol.start()
		require.Len(t, carol.Members(), 2)
		require.ErrorIs(t, carol.Group.Err(), ErrNoGroupKey)
		bob.start()
		require.NoError(t, carol.Group.Err())
	})
}

func TestMemberWithoutUsableCard(t *testing.T) {
	withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
		bob, dave, absent := owner.inviteAdmin(t, 2), owner.invite(t, 4), testenv.NumberedIdentity(3)
		require.NoError(t, owner.Close())
		require.NoError(t, bob.Pair(t.Context(), crypto.Pairing{Key: absent.Public(), Card: 5}))
		require.NoError(t, bob.Add(t.Context(), absent.Public()))
		require.NoError(t, bob.Remove(t.Context(), dave.key))
		carol := owner.meet(3)
		require.ErrorIs(t, dave.Group.Err(), ErrRemoved)
		require.ElementsMatch(t, keysOf(bob, carol), carol.Members())
		require.NoError(t, carol.Group.Err(), "the key block has no frame for her, so she has asked for the key")
	})
}

func TestGroupTooLargeForRoster(t *testing.T) {
	testenv.Medium(t)
	skipInRace(t)
	withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
		bob := owner.invite(t, 2)
		var crowd []crypto.PublicKey
		for range roster.MaxMembers {
			crowd = append(crowd, testenv.Identity(t).Public())
		}
		hosted, err := owner.NewGroup(t.Context())
		require.NoError(t, err)
		require.NoError(t, errors.Join(hosted.Add(t.Context(), bob.key), hosted.SetAdmins(t.Context(), bob.key)))
		require.ErrorIs(t, hosted.Add(t.Context(), crowd...), groups.ErrTooLarge)
		require.Len(t, hosted.Members(), 1)

		require.NoError(t, owner.Add(t.Context(), crowd...))
		time.Sleep(time.Minute)
		require.Len(t, owner.Members(), roster.MaxMembers+1)
		require.Empty(t, bob.Members())
		require.ErrorIs(t, owner.SetAdmins(t.Context(), bob.key), groups.ErrTooLarge)
		s := bob.listen(t, "t", NamesBlinded)
		owner.say(t, "t", "to all", NamesBlinded)
		require.Equal(t, []string{"to all"}, words(told(t, s)))

		require.NoError(t, owner.Remove(t.Context(), crowd...))
		time.Sleep(time.Minute)
		requireTeam(t, owner, bob)
	})
}

func TestCloseEndsWaitingChange(t *testing.T) {
	withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
		bob := owner.inviteAdmin(t, 2)
		r.stop()
		quiesce()
		removed := make(chan error, 2)
		for range cap(removed) {
			go func() { removed <- owner.Remove(context.Background(), bob.key) }()
		}
		quiesce()
		require.Empty(t, removed)
		require.NoError(t, owner.Close())
		require.ErrorIs(t, <-removed, ErrClosed)
		require.ErrorIs(t, <-removed, ErrClosed)
		require.Equal(t, keysOf(bob), owner.Members())
	})
}
