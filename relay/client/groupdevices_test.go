package client

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay/client/internal/groups"
	"github.com/sotto-relay/sotto/transport"
)

// A withholdingState lets a relay deny that it has lasting cards.
type withholdingState struct {
	inbox.State
	withholds atomic.Bool
}

func (s *withholdingState) Get(ctx context.Context, bucket, key string) ([]byte, bool, error) {
	if s.withholds.Load() && strings.Contains(bucket, "lasting") {
		return nil, false, nil
	}
	return s.State.Get(ctx, bucket, key)
}

func (r *rig) withholdLastingCards(withholds bool) {
	r.state.(*withholdingState).withholds.Store(withholds)
}

// device starts another client with the identity of m, and an empty Store of its own. It accepts no invitations.
func (m *teammate) device(options ...func(*Config)) *teammate {
	other := &teammate{r: m.r, id: m.id, store: inbox.NewMemoryState(nil), Group: m.Group}
	other.set = allOf(func(c *Config) { c.AcceptGroup = nil }, allOf(options...))
	other.start()
	return other
}

// beforeRosters has a function called before a client submits a roster.
func beforeRosters(hook func()) func(*Config) {
	return func(c *Config) {
		dial := c.Dial
		c.Dial = func(ctx context.Context) (transport.Conn, error) {
			conn, err := dial(ctx)
			return rosterHookConn{conn, hook}, err
		}
	}
}

type rosterHookConn struct {
	transport.Conn
	hook func()
}

func (c rosterHookConn) Write(k transport.Kind, msgs [][]byte) (int, error) {
	for _, b := range msgs {
		if f, err := frame.DecodeBrep(b); err == nil && f.Type == frame.TypeRoster {
			c.hook()
		}
	}
	return c.Conn.Write(k, msgs)
}

func acceptAll(c *Config) { c.AcceptGroup = func(context.Context, Invitation) bool { return true } }

func (m *teammate) host(t *testing.T) {
	require.NoError(t, m.change(t.Context(), groups.Host))
	quiesce()
}

// hasLastingFrame reports whether the key block that m has is sealed to the lasting card of a member.
func (m *teammate) hasLastingFrame(t *testing.T, member *teammate) bool {
	block, err := roster.ParseKeyBlock(m.state().Roster.KeyBlock)
	require.NoError(t, err)
	return roster.IsLasting(block.Frames[member.key])
}

func TestOwnerRecoversGroupWithoutMembers(t *testing.T) {
	withRosters(t, func(t *testing.T, r *rig, phone *teammate) {
		phone.host(t)
		require.NoError(t, phone.Close())
		laptop := phone.device()
		require.NoError(t, laptop.Group.Err())
		require.Equal(t, phone.state().LogKeys, laptop.state().LogKeys)
	})
}

func TestNewDeviceDoesNotBringBackAGroupThatItsOwnerHasEnded(t *testing.T) {
	withRosters(t, func(t *testing.T, r *rig, phone *teammate) {
		phone.host(t)
		require.NoError(t, phone.Leave(t.Context()))
		require.NoError(t, phone.Close())
		laptop := phone.device()
		require.Nil(t, laptop.state(), "not even for a moment")
	})
}

func TestGroupOfDeviceLogsIsNotAmongTheGroups(t *testing.T) {
	withRosters(t, func(t *testing.T, r *rig, browser *teammate) {
		browser.host(t)
		forDevices := browser.Client.Group(browser.key, crypto.GroupID([]byte("devices1abcdefgh")))
		require.NoError(t, forDevices.change(t.Context(), groups.Create))
		require.NoError(t, forDevices.change(t.Context(), groups.Host))
		require.NoError(t, browser.Close())
		laptop := browser.device()
		require.Len(t, laptop.Groups(), 1)
		accepted, err := laptop.AcceptedGroups(t.Context())
		require.NoError(t, err)
		require.Len(t, accepted, 1)
	})
}

func TestMemberRecoversAloneAfterRemovals(t *testing.T) {
	withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
		bob, carol := owner.inviteAdmin(t, 2), owner.invite(t, 3)
		require.NoError(t, carol.Close())
		for seed, remover := range []*teammate{owner, bob, bob} {
			leaver := owner.invite(t, byte(10+seed))
			require.NoError(t, remover.Remove(t.Context(), leaver.key))
			require.NoError(t, leaver.Close())
		}
		quiesce()
		require.NoError(t, owner.Close())
		require.NoError(t, bob.Close())
		laptop := carol.device(acceptAll)
		require.NoError(t, laptop.Group.Err())
		require.Len(t, laptop.state().LogKeys, 4)
	})
}

func TestKeyBlockIsSealedAgainOnRequest(t *testing.T) {
	withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
		r.withholdLastingCards(true)
		bob, carol := owner.invite(t, 2), owner.invite(t, 3)
		owner.host(t)
		time.Sleep(2 * time.Minute)
		require.False(t, owner.hasLastingFrame(t, bob))
		before := owner.state().Roster

		r.withholdLastingCards(false)
		require.NoError(t, r.state.Delete(t.Context(), "brep-lasting-cards-v1", string(bob.key[:])))
		bob.start() // as after an upgrade
		require.True(t, owner.hasLastingFrame(t, bob))
		require.True(t, owner.hasLastingFrame(t, carol))
		time.Sleep(time.Hour)
		require.Equal(t, before.ID, owner.state().Roster.Previous, "one roster serves all")
		require.Equal(t, before.Epoch, owner.state().Roster.Epoch)
		requireTeam(t, owner, bob, carol)
	})
}

func TestKeyBlockIsSealedAgainAtAdminsLogin(t *testing.T) {
	withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
		r.withholdLastingCards(true)
		bob, carol := owner.inviteAdmin(t, 2), owner.invite(t, 3)
		time.Sleep(2 * time.Minute)
		require.NoError(t, owner.Close())
		require.NoError(t, carol.Close())
		require.False(t, bob.hasLastingFrame(t, carol))
		r.withholdLastingCards(false)
		bob.start()
		require.NoError(t, bob.Close())
		require.NoError(t, carol.device(acceptAll).Group.Err())
	})
}

func TestOwnerResealsARosterThatItFetchesAtItsLogin(t *testing.T) {
	withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
		admin, carol := owner.inviteAdmin(t, 2), owner.meet(3)
		require.NoError(t, owner.Close())
		require.NoError(t, carol.Close()) // so that she does not ask for a frame
		r.withholdLastingCards(true)
		require.NoError(t, admin.Add(t.Context(), carol.key))
		require.False(t, admin.hasLastingFrame(t, carol))
		require.NoError(t, admin.Close())
		r.withholdLastingCards(false)

		owner.set = filterIncoming(func(f *frame.Brep) bool {
			if f.Type == frame.TypeLogReply { // the roster arrives after the pass over all groups
				time.Sleep(100 * time.Millisecond)
			}
			return f.Type != frame.TypeSealed // as if the admin's signal had expired
		})
		owner.start()
		quiesce()
		require.True(t, owner.hasLastingFrame(t, carol))
	})
}

func TestSignerKeepsLastingCards(t *testing.T) {
	withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
		bob, carol := owner.inviteAdmin(t, 2), owner.invite(t, 3)
		r.withholdLastingCards(true)
		owner.start()
		require.NoError(t, owner.Remove(t.Context(), carol.key))
		require.True(t, owner.hasLastingFrame(t, bob))
	})
}

func TestNewSessionOfOwnerSendsNoLetters(t *testing.T) {
	withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
		var letters atomic.Int32
		counting := filterIncoming(func(f *frame.Brep) bool {
			if f.Type == frame.TypeSealed {
				letters.Add(1)
			}
			return true
		})
		bob, carol := owner.inviteAdmin(t, 2, counting), owner.invite(t, 3, counting)
		require.NoError(t, bob.Remove(t.Context(), owner.invite(t, 4).key))
		quiesce()
		letters.Store(0)
		job := owner.device(func(c *Config) { c.Secondary, c.Store = true, nil })
		require.NoError(t, job.change(t.Context(), groups.Compare))
		job.say(t, "t", "hello", NamesClear)
		quiesce()
		require.Zero(t, letters.Load())

		require.NoError(t, owner.Add(t.Context(), carol.key))
		quiesce()
		byOne := letters.Swap(0)
		require.NoError(t, job.Close())
		require.NoError(t, owner.Add(t.Context(), carol.key))
		quiesce()
		require.Equal(t, letters.Load(), byOne, "the job has not repeated the announcement")
	})
}

// An admin keeps changing the roster before the phone can, until the phone is about to overrule the admin. The laptop
// then removes a member, between the phone's next fetch and its submission of a roster.
func TestOwnerDoesNotOverruleItsOtherDevice(t *testing.T) {
	withRosters(t, func(t *testing.T, r *rig, laptop *teammate) {
		bob, carol, dave := laptop.inviteAdmin(t, 2), laptop.inviteAdmin(t, 3), laptop.invite(t, 4)
		const patientAttempts = 8
		rivals := make(chan func() error, patientAttempts+1)
		for range patientAttempts {
			rivals <- func() error { return bob.Share(t.Context()) }
		}
		rivals <- func() error { return laptop.Remove(t.Context(), carol.key) }
		phone := laptop.device(func(c *Config) { c.Secondary = true }, beforeRosters(func() {
			if len(rivals) > 0 {
				assert.NoError(t, (<-rivals)())
			}
		}))
		require.NoError(t, phone.Remove(t.Context(), bob.key))
		require.Equal(t, keysOf(dave), phone.Members())
		require.Empty(t, phone.Admins())
		requireTeam(t, laptop, dave)
	})
}

// Each removal starts an epoch, in which members may post. Only the next roster passes that epoch's key on.
func TestOwnerKeepsTheKeysOfAnAdminWhoComesFirst(t *testing.T) {
	for name, c := range map[string]struct {
		removals  int
		dismisses bool
	}{"dismissal": {7, true}, "promotion": {12, false}} {
		t.Run(name, func(t *testing.T) {
			withRosters(t, func(t *testing.T, r *rig, laptop *teammate) {
				bob, carol := laptop.inviteAdmin(t, 2), laptop.invite(t, 3)
				var epochs []uint32
				phone := laptop.device(func(c *Config) { c.Secondary = true }, beforeRosters(func() {
					if len(epochs) < c.removals {
						assert.NoError(t, bob.Remove(t.Context(), testenv.NumberedIdentity(9).Public()))
						epoch, _ := bob.Epoch()
						epochs = append(epochs, epoch)
					}
				}))
				admins := keysOf(bob, carol)
				if c.dismisses {
					admins = nil
				}
				require.NoError(t, phone.SetAdmins(t.Context(), admins...))
				require.Len(t, epochs, c.removals)
				for _, epoch := range epochs {
					require.NotEmpty(t, phone.groups.driver.Table.Get(phone.name).LogKeys.Of(epoch))
				}
			})
		})
	}
}

func TestStrangersGroupIsNotJoinedByAnyDevice(t *testing.T) {
	withRosters(t, func(t *testing.T, r *rig, stranger *teammate) {
		stranger.host(t)
		phone := stranger.invite(t, 2, func(c *Config) { c.AcceptGroup = nil })
		laptop := phone.device()
		require.Empty(t, laptop.Groups())
		accepted, err := laptop.AcceptedGroups(t.Context())
		require.NoError(t, err)
		require.Empty(t, accepted)
		require.ErrorIs(t, laptop.SetAlias(t.Context(), "team"), ErrNoGroupKey)
	})
}

func TestWaitingLettersDoNotMakeANewDeviceAsk(t *testing.T) {
	withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
		shared := func(c *Config) { c.SharedIdentity = true }
		neverAsked := func(c *Config) {
			c.AcceptGroup = func(context.Context, Invitation) bool {
				t.Error("the identity has accepted this group already")
				return false
			}
		}
		slowRecords := filterIncoming(func(f *frame.Brep) bool {
			if bytes.Contains(f.Payload, []byte(`"records":`)) {
				time.Sleep(time.Millisecond)
			}
			return true
		})
		bob, phone := owner.inviteAdmin(t, 2), owner.invite(t, 3, shared)
		require.NoError(t, phone.Close())
		for _, remover := range []*teammate{owner, bob} { // the owner sends a roster, and an admin a signal
			require.NoError(t, remover.Remove(t.Context(), testenv.NumberedIdentity(9).Public()))
			quiesce()
			laptop := phone.device(shared, neverAsked, slowRecords)
			require.NoError(t, laptop.Group.Err())
			require.NoError(t, laptop.Close())
			require.NoError(t, owner.Close()) // or it would pass on the admin's roster
		}
	})
}

func TestOpenInvitationFollowsThePrimaryRole(t *testing.T) {
	withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
		owner.host(t)
		var openQuestions atomic.Int32
		neverAnswers := func(c *Config) {
			c.AcceptGroup = func(ctx context.Context, _ Invitation) bool {
				openQuestions.Add(1)
				<-ctx.Done()
				return false
			}
		}
		accepts := func(c *Config) { c.AcceptGroup = func(context.Context, Invitation) bool { return true } }
		user := &teammate{r: r, id: testenv.NumberedIdentity(2), Group: owner.Group}
		phone, laptop := user.device(shared, neverAnswers), user.device(shared, accepts)
		require.NoError(t, owner.Add(t.Context(), user.id.Public()))
		quiesce()

		// A device is not asked again while its question is open.
		tablet := user.device(shared)
		require.NoError(t, tablet.ClaimPrimary(t.Context()))
		require.NoError(t, phone.ClaimPrimary(t.Context()))
		quiesce()
		require.EqualValues(t, 1, openQuestions.Load())
		require.Empty(t, laptop.Groups())

		require.NoError(t, laptop.ClaimPrimary(t.Context()))
		quiesce()
		require.NoError(t, laptop.Group.Err())
		require.NoError(t, phone.Group.Err())
	})
}

func TestJobFindsGroupByAlias(t *testing.T) {
	withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
		require.ErrorContains(t, owner.SetAlias(t.Context(), "mine"), "hosted")
		owner.host(t)
		phone := owner.invite(t, 2)
		require.NoError(t, phone.SetAlias(t.Context(), "first"))
		require.NoError(t, phone.SetAlias(t.Context(), "team"))
		require.Error(t, phone.SetAlias(t.Context(), "\xff"))
		other, err := phone.NewGroup(t.Context())
		require.NoError(t, err)
		require.NoError(t, other.change(t.Context(), groups.Host))
		require.ErrorIs(t, other.SetAlias(t.Context(), "team"), ErrAliasTaken)
		require.NoError(t, other.Leave(t.Context()))

		r.state = &withholdingState{State: inbox.NewMemoryState(nil)} // the phone restores the record
		r.restartWith(r.rosterEntries(owner.Group))
		job := phone.device(func(c *Config) { c.Secondary, c.Store = true, nil })
		accepted, err := job.AcceptedGroups(t.Context())
		require.NoError(t, err)
		require.Len(t, accepted, 1)
		require.Equal(t, "team", accepted[0].Alias)
		require.Equal(t, owner.Group.String(), accepted[0].Group.String())
		require.Empty(t, job.Groups(), "it fetches only what it uses")
	})
}

func TestDeviceFollowsIntoAndOutOfGroup(t *testing.T) {
	testenv.Medium(t)
	exits := map[string]func(owner, phone *teammate) error{
		"leaves":     func(_, phone *teammate) error { return phone.Leave(context.Background()) },
		"is removed": func(owner, phone *teammate) error { return owner.Remove(context.Background(), phone.key) },
		"leaves, owner away": func(owner, phone *teammate) error {
			return errors.Join(owner.Close(), phone.Leave(context.Background()))
		},
	}
	for name, exit := range exits {
		for _, isOnline := range []bool{true, false} {
			t.Run(fmt.Sprint(name, ", online: ", isOnline), func(t *testing.T) {
				withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
					owner.host(t)
					phone := owner.meet(2, shared)
					laptop := phone.device(shared)
					whileLaptopMayBeOff := func(act func() error) {
						if !isOnline {
							require.NoError(t, laptop.Close())
							defer laptop.start()
						}
						require.NoError(t, act())
						time.Sleep(time.Second)
					}
					whileLaptopMayBeOff(func() error { return owner.Add(t.Context(), phone.key) })
					requireTeam(t, owner, laptop)

					whileLaptopMayBeOff(func() error { return exit(owner, phone) })
					require.True(t, laptop.state().HasEnded())
					require.Empty(t, laptop.Groups())
					require.Empty(t, laptop.device(shared, acceptAll).Groups(), "a third device is not invited either")

					owner.start()
					require.NoError(t, owner.Add(t.Context(), phone.key))
					time.Sleep(time.Second)
					requireTeam(t, owner, laptop)
				})
			})
		}
	}
}

func TestTwoDevicesChangeAtOnce(t *testing.T) {
	withRosters(t, func(t *testing.T, r *rig, phone *teammate) {
		phone.set = shared
		phone.start()
		bob, carol, dave, eve := phone.inviteAdmin(t, 2), phone.inviteAdmin(t, 3), phone.invite(t, 4), phone.invite(t, 5)
		frank, grace := phone.meet(6), phone.meet(7)
		laptop := phone.device(shared)
		var calls sync.WaitGroup
		for _, change := range []func() error{
			func() error { return phone.Remove(t.Context(), bob.key) },
			func() error { return phone.Add(t.Context(), frank.key) },
			func() error { return laptop.Add(t.Context(), grace.key) },
			func() error { return laptop.Remove(t.Context(), carol.key) },
			func() error { return laptop.Remove(t.Context(), dave.key) },
		} {
			calls.Go(func() { assert.NoError(t, change()) })
		}
		calls.Wait()
		requireTeam(t, phone, eve, frank, grace)
		requireTeam(t, laptop, eve, frank, grace)
		require.Empty(t, eve.Admins())
		require.NoError(t, errors.Join(phone.Client.Err(), laptop.Client.Err()))
	})
}

func TestBriefSessionGetsKeyThatWasSealedToAnotherDevice(t *testing.T) {
	withRecoveredOwner(t, func(t *testing.T, phone, bob, carol *teammate, _ roster.LogKeys) {
		require.NoError(t, phone.Close())
		script := phone.device(standby, groupsOnly)
		require.ErrorIs(t, script.Group.Err(), ErrNoGroupKey)
		carol.start()
		require.NoError(t, script.Group.Err())
	})
}

// Nobody but the job logs in, so only it can keep the roster and the record from expiring.
func TestJobRunsForAYear(t *testing.T) {
	withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
		owner.host(t)
		phone := owner.invite(t, 2)
		require.NoError(t, phone.SetAlias(t.Context(), "team"))
		require.NoError(t, errors.Join(owner.Close(), phone.Close()))
		for range 13 {
			r.skip(30 * 24 * time.Hour)
			job := phone.device(func(c *Config) { c.Secondary, c.Store = true, nil })
			accepted, err := job.AcceptedGroups(t.Context())
			require.NoError(t, err)
			require.Len(t, accepted, 1)
			require.NoError(t, job.change(t.Context(), groups.Compare))
			require.NoError(t, job.Group.Err())
			require.NoError(t, job.Close())
		}
	})
}

func TestJoiningByLinkWhileAnotherDeviceGetsTheLetters(t *testing.T) {
	withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
		owner.host(t)
		laptop := owner.meet(2, shared, func(c *Config) { c.AcceptGroup = nil })
		phone := laptop.device(shared)
		require.True(t, laptop.IsPrimary())
		_, err := phone.JoinGroup(t.Context(), owner.newLink(t, LinkOptions{}), "Pat")
		require.NoError(t, err)
		require.NoError(t, phone.outcome(t))
		time.Sleep(time.Second)
		requireTeam(t, owner, laptop)
	})
}

func TestAnotherDeviceFinishesAJoinByLink(t *testing.T) {
	for _, isCanceled := range []bool{false, true} {
		withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
			owner.host(t)
			link := owner.newLink(t, LinkOptions{})
			laptop := owner.meet(2, shared, func(c *Config) { c.AcceptGroup = nil })
			phone := laptop.device(shared)
			require.NoError(t, owner.Close())
			join, err := phone.JoinGroup(t.Context(), link, "Pat")
			require.NoError(t, err)
			accepted, err := laptop.AcceptedGroups(t.Context())
			require.NoError(t, err)
			require.Empty(t, accepted)
			if isCanceled {
				require.NoError(t, join.Cancel(t.Context()))
			}
			time.Sleep(time.Second)
			require.NoError(t, phone.Close())
			owner.start()
			time.Sleep(time.Minute)
			require.Contains(t, owner.Members(), laptop.Key())
			require.Equal(t, isCanceled, len(laptop.Groups()) == 0)
		})
	}
}

func TestRefusedRequestIsNoConsent(t *testing.T) {
	withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
		owner.host(t)
		link := owner.newLink(t, LinkOptions{})
		require.NoError(t, owner.RevokeLink(t.Context(), link.ID))
		phone := owner.meet(2, shared, func(c *Config) { c.AcceptGroup = nil })
		join, err := phone.JoinGroup(t.Context(), link, "Pat")
		require.NoError(t, err)
		_, err = join.Wait(t.Context())
		require.Error(t, err)
		time.Sleep(time.Second)
		require.NoError(t, owner.Add(t.Context(), phone.Key()))
		time.Sleep(time.Minute)
		require.Empty(t, phone.Groups())
	})
}
