package client

import (
	"bytes"
	"context"
	"log/slog"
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

// askUser makes a client put its invitations on one channel, and take the answers from the other.
func askUser(asked chan<- Invitation, answers <-chan bool) func(*Config) {
	return func(c *Config) {
		c.AcceptGroup = func(ctx context.Context, i Invitation) bool {
			asked <- i
			select {
			case accept := <-answers:
				return accept
			case <-ctx.Done():
				return false
			}
		}
	}
}

func TestAcceptGroupMayTakeLong(t *testing.T) {
	withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
		asked, answers := make(chan Invitation, 10), make(chan bool)
		bob, carol := owner.inviteAdmin(t, 2), owner.meet(3, askUser(asked, answers))
		require.NoError(t, owner.Close())
		require.NoError(t, bob.Add(t.Context(), carol.key))
		require.Equal(t, Invitation{owner.key, owner.ID(), bob.key}, <-asked)
		_, err := bob.Send(t.Context(), carol.key, Text("meanwhile"))
		require.NoError(t, err)
		quiesce()
		require.EqualValues(t, 1, carol.Stats().Letters)
		answers <- false
		quiesce()
		require.Empty(t, carol.Groups())

		require.NoError(t, bob.Add(t.Context(), carol.key), "a refusal is not final")
		<-asked
		require.NoError(t, bob.Remove(t.Context()))
		time.Sleep(time.Hour)
		require.Empty(t, asked, "one question at a time")
		answers <- true
		owner.start()
		requireTeam(t, owner, bob, carol)
	})
}

func TestOneInviterCannotCrowdOutOthers(t *testing.T) {
	withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
		asked := make(chan Invitation, 2*groupdriver.MaxInviterInvitations)
		carol, stranger := owner.meet(3, askUser(asked, nil)), owner.meet(4)
		for range groupdriver.MaxInviterInvitations + 5 {
			g, err := stranger.NewGroup(t.Context())
			require.NoError(t, err)
			require.NoError(t, g.Add(t.Context(), carol.key))
		}
		time.Sleep(10 * time.Second)
		require.Len(t, asked, groupdriver.MaxInviterInvitations)
		require.EqualValues(t, 5, carol.Stats().Dropped)
		require.NoError(t, owner.Add(t.Context(), carol.key))
		quiesce()
		require.Len(t, asked, groupdriver.MaxInviterInvitations+1)
	})
}

func TestJoinedGroups(t *testing.T) {
	withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
		bob, joined, ended := owner.invite(t, 2), make(chan crypto.GroupID), make(chan error)
		go func() {
			for g, err := range bob.JoinedGroups(t.Context()) {
				if err != nil {
					ended <- err
					return
				}
				assert.NoError(t, g.Err())
				joined <- g.ID()
			}
		}()
		want := []crypto.GroupID{owner.ID()}
		for range 5 { // while the loop is blocked
			g, err := owner.NewGroup(t.Context())
			require.NoError(t, err)
			require.NoError(t, g.Add(t.Context(), bob.key))
			want = append(want, g.ID())
		}
		var got []crypto.GroupID
		for range want {
			got = append(got, <-joined)
		}
		require.ElementsMatch(t, want, got)

		require.NoError(t, owner.Remove(t.Context()), "a new epoch is no new group")
		require.NoError(t, owner.Remove(t.Context(), bob.key))
		require.NoError(t, owner.Add(t.Context(), bob.key))
		require.Equal(t, owner.ID(), <-joined)
		quiesce()
		require.NoError(t, bob.Close())
		require.ErrorIs(t, <-ended, ErrClosed)
	})
}

func TestInvalidListChangesNothing(t *testing.T) {
	withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
		var log bytes.Buffer
		bob := owner.inviteAdmin(t, 2, func(c *Config) { c.Logger = slog.New(slog.NewTextHandler(&log, nil)) }, filterIncoming(func(f *frame.Brep) bool {
			if f.Type == frame.TypeResponse {
				f.Payload = bytes.ReplaceAll(f.Payload, []byte(`"owner":"`), []byte(`"owner":"zz`))
			}
			return true
		}), ignoreLetters)
		require.NoError(t, bob.change(t.Context(), groups.Compare))
		require.NoError(t, bob.Close())
		carol := owner.invite(t, 3)
		bob.start()
		requireTeam(t, owner, bob, carol)
		require.Contains(t, log.String(), "listing the Client's groups")
	})
}

var ignoreLetters = filterIncoming(func(f *frame.Brep) bool { return f.Type != frame.TypeSealed })

// withCrowd makes the group too large for its members to fetch whole key blocks.
func withCrowd(t *testing.T, owner *teammate) {
	for i := range byte(10) {
		require.NoError(t, owner.Add(t.Context(), testenv.NumberedIdentity(50+i).Public()))
	}
}

// A relay may have frames from rosters that it has refused, whose key somebody has who is not on this one.
func TestKeyFromAnotherRosterOfTheEpoch(t *testing.T) {
	testenv.Medium(t)
	withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
		var forged atomic.Pointer[[]byte]
		admin, eve := owner.inviteAdmin(t, 2), owner.invite(t, 4)
		withCrowd(t, owner)
		bob := owner.invite(t, 3, editReplies(func(reply *logs.Reply) {
			if payload := forged.Swap(nil); payload != nil {
				reply.Entries = []logs.Entry{{Seq: 1, Frame: (&frame.Brep{Type: frame.TypeRoster, Payload: *payload}).Append(nil)}}
			}
		}))
		require.NoError(t, bob.Close())
		refused := *owner.state().Roster
		require.NoError(t, owner.Remove(t.Context(), eve.key))
		current := owner.state().Roster
		refused.Epoch = current.Epoch
		other := admin.groups.driver.Rosters.Sign(t.Context(), nil, groups.Sign{Draft: refused, Base: &refused})
		require.NoError(t, other.Err)
		block, err := roster.ParseKeyBlock(other.Roster.KeyBlock)
		require.NoError(t, err)
		block.Frames = map[crypto.PublicKey][]byte{bob.key: block.Frames[bob.key]}
		forged.Store(new(append(append([]byte{2}, current.Encoded...), block.Encode()...)))

		bob.set = allOf(bob.set, ignoreLetters)
		bob.start()
		require.Nil(t, forged.Load())
		require.True(t, owner.state().Latest().Equal(bob.state().Latest()))
	})
}

func TestMemberFetchesTheWholeBlockLater(t *testing.T) {
	testenv.Long(t)
	withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
		withCrowd(t, owner)
		admin, bob := owner.inviteAdmin(t, 2), owner.invite(t, 3)
		require.Empty(t, bob.state().Roster.KeyBlock)
		require.NotEmpty(t, admin.state().Roster.KeyBlock)
		require.NoError(t, owner.Close())
		require.NoError(t, admin.Close())
		time.Sleep(25 * time.Hour)
		r.restartWith(nil)
		require.Len(t, r.rosterEntries(owner.Group), 1, "Bob has repaired the relay")
	})
}

func TestSecondaryComparesBeforePublications(t *testing.T) {
	withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
		bob, eve := owner.inviteAdmin(t, 2), owner.invite(t, 3, ignoreLetters, ignoreSignals)
		require.NoError(t, eve.change(t.Context(), groups.Compare))
		require.NoError(t, bob.Close())
		retain(t, owner.Client, owner.Group, "door/a", "shut", NamesClear)
		require.NoError(t, owner.Remove(t.Context(), eve.key))
		retain(t, eve.Client, eve.Group, "door/b", "open", NamesClear)
		bob.set = allOf(bob.set, func(c *Config) { c.Secondary = true })
		bob.start()
		require.Equal(t, []string{"shut"}, words(told(t, bob.listen(t, "door/+", NamesClear))))
	})
}
