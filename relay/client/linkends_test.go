package client

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/faulty"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay/client/internal/invite"
)

func (m *teammate) join(t *testing.T, link *Link) {
	t.Helper()
	_, err := m.JoinGroup(t.Context(), link, "Newcomer")
	require.NoError(t, err)
	quiesce()
}

// joinAndLeave has m get in by a link of the owner, and leave again.
func (m *teammate) joinAndLeave(t *testing.T, owner *teammate) {
	m.join(t, owner.newLink(t, LinkOptions{}))
	require.NoError(t, m.outcome(t))
	require.NoError(t, m.Leave(t.Context()))
	quiesce()
	require.NotContains(t, owner.Members(), m.key)
}

func TestLeavingWithdrawsARequestInTheInbox(t *testing.T) {
	for name, between := range map[string]int{"next to it": 0, "a window behind it": windowLetters + 1} {
		t.Run(name, func(t *testing.T) {
			if between > 0 {
				testenv.Medium(t)
			}
			withHost(t, func(t *testing.T, owner *teammate) {
				admin := owner.inviteAdmin(t, 2)
				link := admin.newLink(t, LinkOptions{})
				require.NoError(t, admin.Close())
				bob, stranger := owner.ask(t, 3, link), owner.meet(4)
				for i := range between {
					request := invite.Letter{Kind: invite.Request, Owner: owner.key, Group: owner.ID(), Secret: invite.Secret{byte(i)}}
					_, err := stranger.sender.sendToIdentity(t.Context(), admin.key, newMessageID("", false), request.Content())
					require.NoError(t, err)
				}
				bob.joinAndLeave(t, owner)
				for range 2 {
					admin.start()
					time.Sleep(10 * time.Second)
					require.Equal(t, keysOf(admin), owner.Members())
				}
				require.Zero(t, owner.r.inboxLen(admin.id))

				bob.join(t, link)
				require.NoError(t, bob.outcome(t), "a later request counts")
			})
		})
	}
}

// The request must not be decided until the rest of the inbox has arrived, which includes the applicant's later departure.
func TestRequestWaitsForTheRestOfTheInbox(t *testing.T) {
	withHost(t, func(t *testing.T, owner *teammate) {
		admin := owner.inviteAdmin(t, 2)
		link, admins := owner.newLink(t, LinkOptions{}), admin.newLink(t, LinkOptions{})
		require.NoError(t, owner.Close())
		bob := owner.ask(t, 3, link)
		for range windowLetters + 1 { // the relay sends the "leave" signal only after these are skipped
			send(t, admin.Client, owner.id, "unread", Clear())
		}
		bob.join(t, admins)
		require.NoError(t, admin.Close())
		require.NoError(t, bob.Leave(t.Context()))
		owner.start()
		time.Sleep(10 * time.Second)
		require.Equal(t, keysOf(admin), owner.Members())
	})
}

func TestLeavingWithdrawsARequestThatWaitsForApproval(t *testing.T) {
	for _, isOnline := range []bool{true, false} {
		withHost(t, func(t *testing.T, owner *teammate) {
			var isOff atomic.Bool
			admin := owner.inviteAdmin(t, 2, offlineWhile(&isOff))
			bob := owner.ask(t, 3, admin.newLink(t, LinkOptions{Approval: true}))
			isOff.Store(!isOnline)
			owner.r.restartOnState(owner.r.state)
			bob.joinAndLeave(t, owner)
			isOff.Store(false)
			require.ErrorContains(t, admin.Approve(t.Context(), bob.key), "no request of that key")
			admin.start()
			waiting, err := admin.JoinRequests(t.Context())
			require.NoError(t, err)
			require.Empty(t, waiting)
		})
	}
}

// The phone is off while its identity gets in by another link and leaves, so it goes on asking.
func TestRepeatOfAWithdrawnRequestAdmitsNobody(t *testing.T) {
	for _, approval := range []bool{false, true} {
		withHost(t, func(t *testing.T, owner *teammate) {
			admin := owner.inviteAdmin(t, 2)
			link := admin.newLink(t, LinkOptions{Approval: approval})
			if !approval {
				require.NoError(t, admin.Close())
			}
			phone := owner.meet(3, shared)
			phone.join(t, link)
			require.NoError(t, phone.Close())
			phone.device(shared).joinAndLeave(t, owner)
			admin.start()
			time.Sleep(2 * time.Minute)
			admin.start()
			phone.start()
			time.Sleep(10 * time.Second)
			require.Equal(t, keysOf(admin), owner.Members())
			require.ErrorIs(t, phone.outcome(t), ErrLinkUsedUp)
		})
	}
}

func TestRepeatedLeaveWithdrawsNoRequest(t *testing.T) {
	withHost(t, func(t *testing.T, owner *teammate) {
		link := owner.newLink(t, LinkOptions{Uses: 2})
		bob := owner.ask(t, 2, link)
		require.NoError(t, owner.Close())
		require.NoError(t, bob.Leave(t.Context()))
		bob.join(t, link)
		bob.start() // the new client repeats the "leave" signal
		owner.start()
		require.NoError(t, bob.outcome(t))
		requireTeam(t, owner, bob)
	})
}

func TestRefusalReachesTheDeviceThatAsked(t *testing.T) {
	for _, isOnline := range []bool{true, false} {
		withHost(t, func(t *testing.T, owner *teammate) {
			link := owner.newLink(t, LinkOptions{})
			require.NoError(t, owner.RevokeLink(t.Context(), link.ID))
			require.NoError(t, owner.Close())
			laptop := owner.meet(2, shared).device(shared)
			laptop.join(t, link)
			if !isOnline {
				require.NoError(t, laptop.Close())
			}
			owner.start()
			if !isOnline {
				require.NoError(t, owner.Close())
				laptop.start()
			}
			require.ErrorIs(t, laptop.outcome(t), ErrLinkRevoked)
		})
	}
}

func TestMembersNewDeviceIsAnsweredWithoutAHost(t *testing.T) {
	withoutHost(t, func(t *testing.T, owner *teammate) {
		phone := owner.invite(t, 2)
		revoked, withApproval := owner.newLink(t, LinkOptions{}), owner.newLink(t, LinkOptions{Approval: true})
		require.NoError(t, owner.RevokeLink(t.Context(), revoked.ID))
		require.NoError(t, phone.Close())
		laptop := phone.device()
		laptop.join(t, revoked)
		require.ErrorIs(t, laptop.outcome(t), ErrLinkRevoked)
		laptop.join(t, withApproval)
		require.NoError(t, laptop.outcome(t), "a member needs no approval")
	})
}

func TestMembersNewDeviceJoinsAfterAFailedFetch(t *testing.T) {
	for _, isRevoked := range []bool{true, false} {
		withHost(t, func(t *testing.T, owner *teammate) {
			phone := owner.invite(t, 2)
			link := owner.newLink(t, LinkOptions{Approval: true})
			if isRevoked {
				require.NoError(t, owner.RevokeLink(t.Context(), link.ID))
			}
			require.NoError(t, phone.Close())
			require.NoError(t, owner.Close())
			var isFailing atomic.Bool
			isFailing.Store(true)
			laptop := phone.device(editReplies(func(reply *logs.Reply) {
				if isFailing.Load() {
					*reply = logs.Reply{Code: frame.CodeDenied}
				}
			}))
			laptop.join(t, link)
			isFailing.Store(false)
			owner.start()
			if !isRevoked {
				time.Sleep(time.Minute)
			}
			require.NoError(t, laptop.outcome(t))
		})
	}
}

func TestFormerMemberWithAnOpenInvitationJoinsByALink(t *testing.T) {
	for _, onOtherDevice := range []bool{false, true} {
		withHost(t, func(t *testing.T, owner *teammate) {
			var isUndecided atomic.Bool
			bob := owner.invite(t, 2, shared, func(c *Config) {
				c.AcceptGroup = func(ctx context.Context, _ Invitation) bool {
					if isUndecided.Load() {
						<-ctx.Done()
					}
					return true
				}
			})
			require.NoError(t, bob.Leave(t.Context()))
			quiesce()
			isUndecided.Store(true)
			require.NoError(t, owner.Add(t.Context(), bob.key))
			quiesce()
			asking := bob
			if onOtherDevice {
				asking = bob.device(shared)
			}
			asking.join(t, owner.newLink(t, LinkOptions{Approval: onOtherDevice}))
			require.NoError(t, asking.outcome(t))
			requireTeam(t, owner, bob)
		})
	}
}

func TestRefusalsReachTwoDevicesThatAsked(t *testing.T) {
	withHost(t, func(t *testing.T, owner *teammate) {
		link := owner.newLink(t, LinkOptions{})
		require.NoError(t, owner.RevokeLink(t.Context(), link.ID))
		require.NoError(t, owner.Close())
		phone := owner.meet(2, shared)
		laptop := phone.device(shared)
		phone.join(t, link)
		laptop.join(t, link)
		require.NoError(t, phone.groups.links.Cancel(t.Context(), phone.name)) // the record now shows no request that waits
		owner.start()
		require.ErrorIs(t, laptop.outcome(t), ErrLinkRevoked)
	})
}

type switchedInjector struct{ isFailing atomic.Bool }

func (s *switchedInjector) Enter(faulty.Site, ...faulty.Mode) faulty.Mode {
	if s.isFailing.Load() {
		return faulty.Once
	}
	return faulty.Works
}

func TestRefusalReachesADeviceThatCouldNotRecordItsRequest(t *testing.T) {
	withHost(t, func(t *testing.T, owner *teammate) {
		link := owner.newLink(t, LinkOptions{})
		require.NoError(t, owner.RevokeLink(t.Context(), link.ID))
		require.NoError(t, owner.Close())
		var store switchedInjector
		owner.r.restartOnState(faulty.NewState(&store, "relay"))
		laptop := owner.meet(2, shared).device(shared)
		store.isFailing.Store(true)
		laptop.join(t, link)
		store.isFailing.Store(false)
		owner.start()
		time.Sleep(10 * time.Minute)
		require.ErrorIs(t, laptop.outcome(t), ErrLinkRevoked)
	})
}

func TestOutdatedInvitationMakesNoMember(t *testing.T) {
	withHost(t, func(t *testing.T, owner *teammate) {
		bob := owner.invite(t, 2, shared, func(c *Config) {
			c.AcceptGroup = func(ctx context.Context, _ Invitation) bool {
				<-ctx.Done()
				return false
			}
		})
		bob.set = allOf(bob.set, ignoreSignals)
		bob.start()
		require.NoError(t, owner.Remove(t.Context(), bob.key))
		quiesce()
		bob.join(t, owner.newLink(t, LinkOptions{}))
		require.NoError(t, bob.outcome(t))
		require.Equal(t, keysOf(bob), owner.Members())
	})
}

// The owner's outbox can hold a letter with the roster of a membership that has ended since.
func TestLateInvitationEndsNoRequest(t *testing.T) {
	withHost(t, func(t *testing.T, owner *teammate) {
		bob := owner.invite(t, 2, func(c *Config) { c.AcceptGroup = nil })
		old := owner.groups.driver.Table.Get(owner.name)
		require.NoError(t, owner.Remove(t.Context(), bob.key))
		admin := owner.inviteAdmin(t, 3)
		link := admin.newLink(t, LinkOptions{})
		require.NoError(t, admin.Close())
		request, err := bob.JoinGroup(t.Context(), link, "Bob")
		require.NoError(t, err)
		late := roster.Content(old.Latest(), old.Roster)
		_, err = owner.sender.sendToIdentity(t.Context(), bob.key, newMessageID(roster.HostedMarker, false), late)
		require.NoError(t, err)

		ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
		defer cancel()
		_, err = request.Wait(ctx)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		admin.start()
		require.NoError(t, bob.outcome(t))
		requireTeam(t, owner, admin, bob)
	})
}

// A secondary session leaves the request in the Store, and a comparison of rosters is valid only for its connection.
// The request must succeed even after that connection has ended.
func TestAdmissionOutlastsTheConnection(t *testing.T) {
	withHost(t, func(t *testing.T, owner *teammate) {
		var isOff atomic.Bool
		bob := owner.meet(2, offlineWhile(&isOff), func(c *Config) { c.Secondary = true })
		request, err := bob.JoinGroup(t.Context(), owner.newLink(t, LinkOptions{}), "Bob")
		require.NoError(t, err)
		quiesce()
		isOff.Store(true)
		owner.r.restartOnState(owner.r.state)
		quiesce()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err = request.Wait(ctx)
		require.NoError(t, err)
	})
}

func TestRequestEndsIfItsRemovedMakerHasOnlyANewDevice(t *testing.T) {
	withHost(t, func(t *testing.T, owner *teammate) {
		admin := owner.inviteAdmin(t, 2)
		link := admin.newLink(t, LinkOptions{})
		quiesce()
		require.NoError(t, admin.Close())
		require.NoError(t, owner.Remove(t.Context(), admin.key))
		admin.device()
		require.ErrorIs(t, owner.ask(t, 3, link).outcome(t), ErrLinkRevoked)
	})
}

func TestRequestEndsIfItsMakerHasLeftOnADeviceThatIsBehind(t *testing.T) {
	withHost(t, func(t *testing.T, owner *teammate) {
		var isOff atomic.Bool
		phone := owner.inviteAdmin(t, 2, shared, offlineWhile(&isOff))
		laptop := phone.device(shared)
		isOff.Store(true)
		owner.r.restartOnState(owner.r.state)
		require.NoError(t, owner.Remove(t.Context()))
		quiesce()
		link := laptop.newLink(t, LinkOptions{})
		require.NoError(t, laptop.Close())
		require.NoError(t, phone.Leave(t.Context()))
		require.NoError(t, owner.Close())
		isOff.Store(false)
		time.Sleep(2 * time.Minute)
		require.ErrorIs(t, owner.ask(t, 3, link).outcome(t), ErrLinkRevoked)
	})
}
