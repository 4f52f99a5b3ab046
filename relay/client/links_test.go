package client

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client/internal/groups"
	"github.com/sotto-relay/sotto/relay/client/internal/invite"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
)

// withHost runs f with the owner of a hosted group.
func withHost(t *testing.T, f func(*testing.T, *teammate)) {
	withRosters(t, func(t *testing.T, _ *rig, owner *teammate) {
		require.NoError(t, owner.change(t.Context(), groups.Host))
		f(t, owner)
	})
}

func withoutHost(t *testing.T, f func(*testing.T, *teammate)) {
	bubble(t, func(t *testing.T, r *rig) { f(t, newOwner(t, r)) })
}

func (m *teammate) newLink(t *testing.T, o LinkOptions) *Link {
	t.Helper()
	link, err := m.NewLink(t.Context(), o)
	require.NoError(t, err)
	return link
}

// ask starts a client that accepts no invitations, and has it present a link.
func (m *teammate) ask(t *testing.T, seed byte, link *Link) *teammate {
	t.Helper()
	newcomer := m.meet(seed, func(c *Config) { c.AcceptGroup = nil })
	_, err := newcomer.JoinGroup(t.Context(), link, "Newcomer")
	require.NoError(t, err)
	quiesce()
	return newcomer
}

// outcome waits a little for the result of a request, and returns context.DeadlineExceeded if there is none.
func (m *teammate) outcome(t *testing.T) error {
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	_, err := (&PendingJoin{group: m.Group}).Wait(ctx)
	return err
}

func (m *teammate) pendingJoins(t *testing.T) []*PendingJoin {
	all, err := m.PendingJoins(t.Context())
	require.NoError(t, err)
	return all
}

func TestLinkWhileNobodyIsOnlineTogether(t *testing.T) {
	testenv.Medium(t)
	for name, with := range map[string]func(*testing.T, func(*testing.T, *teammate)){"hosted": withHost, "not hosted": withoutHost} {
		t.Run(name, func(t *testing.T) {
			with(t, func(t *testing.T, owner *teammate) {
				link := owner.newLink(t, LinkOptions{Name: "Team", Lifetime: time.Minute})
				require.NoError(t, owner.Close())
				bob, carol := owner.ask(t, 2, link), owner.ask(t, 3, link)
				require.NoError(t, carol.Close())
				time.Sleep(20 * time.Minute) // with three repeats
				bob.start()
				require.Equal(t, "Team", bob.pendingJoins(t)[0].Link.Name)
				require.NoError(t, bob.Close())

				var quiet []bool
				var admitted []crypto.PublicKey
				owner.set = allOf(filterIncoming(func(f *frame.Brep) bool {
					if f.Type == frame.TypeSealed && f.Sender == bob.key && f.Flags&frame.FlagEphemeral == 0 {
						quiet = append(quiet, string(f.ID[9:12]) == "shh")
						require.Less(t, len(f.Append(nil)), 1500-invite.MaxText)
					}
					return true
				}), func(c *Config) {
					c.Trace = &Trace{JoinRequest: func(r JoinRequest, _ bool) { admitted = append(admitted, r.From) }}
				})
				owner.start()
				require.NoError(t, owner.Close())
				require.Equal(t, []bool{false, true}, quiet, "the inbox has the request and one repeat")
				require.Equal(t, keysOf(bob), admitted, "it asked before the expiry")

				bob.start()
				require.NoError(t, bob.outcome(t))
				require.Empty(t, bob.pendingJoins(t))
				carol.start()
				carol.start()
				require.ErrorIs(t, carol.pendingJoins(t)[0].Err, ErrLinkUsedUp)
				require.NoError(t, carol.pendingJoins(t)[0].Cancel(t.Context()))
				require.ErrorIs(t, carol.outcome(t), ErrJoinCanceled)
				_, err := carol.JoinGroup(t.Context(), link, "")
				require.ErrorIs(t, err, ErrLinkExpired)
			})
		})
	}
}

func TestKeyLetterOfAnEndedMembershipDoesNotPreventJoining(t *testing.T) {
	withHost(t, func(t *testing.T, owner *teammate) {
		former := testenv.NumberedIdentity(2).Public()
		require.NoError(t, owner.Add(t.Context(), former))
		require.NoError(t, owner.Remove(t.Context(), former))
		link := owner.newLink(t, LinkOptions{})
		quiesce()
		require.NoError(t, owner.Close())

		bob := owner.meet(2, ignoreSignals) // as if another device had read of the removal
		quiesce()
		require.True(t, bob.state().HasKey(), "the old letter has arrived")
		_, err := bob.JoinGroup(t.Context(), link, "Bob")
		require.NoError(t, err)
		bob.start()
		require.ErrorIs(t, bob.outcome(t), context.DeadlineExceeded)
		require.Len(t, bob.pendingJoins(t), 1)

		owner.start()
		require.NoError(t, bob.outcome(t))
		requireTeam(t, owner, bob)
	})
}

func TestLinkRefusals(t *testing.T) {
	withHost(t, func(t *testing.T, owner *teammate) {
		alter := func(link *Link, f func(*invite.Link)) *Link {
			l, _ := invite.ParseLink(link.URL())
			f(l)
			return linkOf(l, "")
		}
		link := owner.newLink(t, LinkOptions{Lifetime: time.Second})
		bob := owner.ask(t, 2, alter(link, func(l *invite.Link) { l.Secret[0]++; l.Expires += 3600 }))
		require.ErrorIs(t, bob.outcome(t), context.DeadlineExceeded, "a wrong secret gets no answer")
		requests, err := bob.groups.links.Pending(t.Context())
		require.NoError(t, err)
		for _, forger := range []struct {
			*teammate
			invite.Nonce
		}{{owner.meet(3), requests[0].Nonce}, {owner, invite.Nonce{}}} {
			refusal := invite.Letter{Kind: invite.Refusal, Owner: owner.key, Group: owner.ID(), Nonce: forger.Nonce, Reason: invite.Declined}
			_, err = forger.sender.sendToIdentity(t.Context(), bob.key, newMessageID("", false), refusal.Content())
			require.NoError(t, err)
		}
		require.ErrorIs(t, bob.outcome(t), context.DeadlineExceeded, "only the maker answers, and only this request")

		_, err = bob.JoinGroup(t.Context(), alter(link, func(l *invite.Link) { l.RelayKey = bob.key }), "")
		require.ErrorIs(t, err, ErrLinkRelay)
		require.ErrorIs(t, owner.ask(t, 4, alter(link, func(l *invite.Link) { l.Expires += 3600 })).outcome(t), ErrLinkExpired)

		link = owner.newLink(t, LinkOptions{})
		require.ErrorContains(t, owner.RevokeLink(t.Context(), "other"), "no link with that ID")
		require.NoError(t, owner.RevokeLink(t.Context(), link.ID))
		require.ErrorIs(t, owner.ask(t, 5, link).outcome(t), ErrLinkRevoked)
		links, err := owner.Links(t.Context())
		require.NoError(t, err)
		require.Equal(t, []error{ErrLinkExpired, ErrLinkRevoked}, []error{links[0].Err, links[1].Err})
		require.Empty(t, owner.Members())
		_, err = owner.invite(t, 6).NewLink(t.Context(), LinkOptions{})
		require.ErrorIs(t, err, ErrNotOwner)

		full := *owner.state()
		full.Members = make([]crypto.PublicKey, roster.MaxMembers)
		offer := invite.Offer{Terms: invite.Terms{Link: invite.Link{Owner: owner.key, Maker: owner.key}, Uses: 1, Epoch: full.Epoch()}}
		require.Equal(t, invite.Full, offer.Judge(&full, bob.key, invite.Nonce{}, time.Time{}, false))
	})
}

func TestLinkApproval(t *testing.T) {
	withHost(t, func(t *testing.T, owner *teammate) {
		link := owner.newLink(t, LinkOptions{Approval: true})
		bob, carol, dave := owner.ask(t, 2, link), owner.ask(t, 3, link), owner.ask(t, 4, link)
		time.Sleep(2 * time.Minute)
		owner.start()
		waiting, err := owner.JoinRequests(t.Context())
		require.NoError(t, err)
		require.Len(t, waiting, 3)
		require.Equal(t, JoinRequest{owner.key, owner.ID(), link.ID, bob.key, "Newcomer", waiting[0].Time}, waiting[0])
		require.Empty(t, owner.Members())

		require.NoError(t, owner.Decline(t.Context(), bob.key))
		require.ErrorIs(t, bob.outcome(t), ErrJoinDeclined)
		_, err = bob.JoinGroup(t.Context(), link, "again")
		require.NoError(t, err)
		require.ErrorIs(t, bob.outcome(t), ErrJoinDeclined)
		require.ErrorContains(t, owner.Approve(t.Context(), bob.key), "no request of that key")
		require.NoError(t, owner.Approve(t.Context(), carol.key))
		require.NoError(t, carol.outcome(t))
		require.ErrorIs(t, owner.Approve(t.Context(), dave.key), ErrLinkUsedUp)
		require.ErrorIs(t, dave.outcome(t), ErrLinkUsedUp)
		require.Equal(t, keysOf(carol), owner.Members())
	})
}

func TestWhatEndsALink(t *testing.T) {
	testenv.Medium(t)
	type team struct{ owner, admin, member *teammate }
	for name, c := range map[string]struct {
		do   func(context.Context, *testing.T, team) error
		want error
	}{
		"leaving": {func(ctx context.Context, _ *testing.T, m team) error { return m.member.Leave(ctx) }, nil},
		"a removal that is passed off as leaving": {func(ctx context.Context, t *testing.T, m team) error {
			from := m.owner.state().Epoch()
			require.NoError(t, m.owner.Remove(ctx, m.member.key))
			departure := invite.Letter{Kind: invite.Departure, Owner: m.owner.key, Group: m.owner.ID(), From: from, To: m.owner.state().Epoch()}
			_, err := m.member.sender.sendToIdentity(ctx, m.admin.key, newMessageID("", false), departure.Content())
			return errors.Join(err, m.member.Leave(ctx))
		}, ErrLinkRevoked},
		"appointments": {func(ctx context.Context, t *testing.T, m team) error {
			other := m.owner.invite(t, 6)
			require.NoError(t, m.owner.SetAdmins(ctx, m.admin.key, m.member.key))
			return m.owner.SetAdmins(ctx, m.admin.key, m.member.key, other.key)
		}, nil},
		"another admin's demotion": {func(ctx context.Context, _ *testing.T, m team) error {
			return errors.Join(m.owner.SetAdmins(ctx, m.admin.key, m.member.key), m.owner.SetAdmins(ctx, m.admin.key))
		}, nil},
		"demotion": {func(ctx context.Context, _ *testing.T, m team) error { return m.owner.SetAdmins(ctx) }, ErrLinkRevoked},
		"demotion for a while": {func(ctx context.Context, _ *testing.T, m team) error {
			return errors.Join(m.owner.SetAdmins(ctx), m.owner.SetAdmins(ctx, m.admin.key))
		}, ErrLinkRevoked},
	} {
		t.Run(name, func(t *testing.T) {
			withHost(t, func(t *testing.T, owner *teammate) {
				m := team{owner, owner.invite(t, 2), nil}
				require.NoError(t, owner.SetAdmins(t.Context(), m.admin.key))
				m.member = owner.invite(t, 3, ignoreSignals)
				link, owners := m.admin.newLink(t, LinkOptions{}), owner.newLink(t, LinkOptions{})
				require.NoError(t, m.admin.Close())
				newcomer := owner.ask(t, 4, link) // ahead of any departure
				require.NoError(t, c.do(t.Context(), t, m))
				quiesce()
				m.admin.start()
				require.Equal(t, c.want, newcomer.outcome(t))
				if strings.HasPrefix(name, "demotion") {
					c.want = nil // the owner's links hold
				}
				require.Equal(t, c.want, owner.ask(t, 5, owners).outcome(t))
			})
		})
	}
}

// A hookedState calls a function before each Put, which may make it fail.
type hookedState struct {
	inbox.State
	beforePut func(bucket string) error
}

func (s hookedState) Put(ctx context.Context, bucket, key string, value []byte) error {
	if err := s.beforePut(bucket); err != nil {
		return err
	}
	return s.State.Put(ctx, bucket, key, value)
}

func TestLinkSurvivesACrashAfterCounting(t *testing.T) {
	withoutHost(t, func(t *testing.T, owner *teammate) {
		link, good := owner.newLink(t, LinkOptions{}), owner.store
		owner.store = hookedState{good, func(bucket string) error {
			if strings.HasPrefix(bucket, store.GroupsBucket) {
				return inbox.ErrStorageFull
			}
			return nil
		}}
		owner.start()
		bob := owner.ask(t, 2, link)
		require.NoError(t, bob.Close()) // so that nothing is repeated
		for range 6 {                   // failed attempts do not count as additions
			owner.start()
		}
		require.Empty(t, owner.Members())
		owner.store = good
		owner.start()
		require.Equal(t, keysOf(bob), owner.Members())
	})
}

// A member that keeps asking must not come back through a request that was decided just before its removal.
func TestAdmissionDoesNotFollowARemoval(t *testing.T) {
	withHost(t, func(t *testing.T, owner *teammate) {
		admin, eve := owner.invite(t, 2), owner.invite(t, 3)
		require.NoError(t, owner.SetAdmins(t.Context(), admin.key))
		link := admin.newLink(t, LinkOptions{})
		var removed atomic.Bool
		admin.store = hookedState{admin.store, func(bucket string) error {
			if strings.HasPrefix(bucket, store.InvitationsBucket) && !removed.Swap(true) {
				return owner.Remove(t.Context(), eve.key)
			}
			return nil
		}}
		admin.start()
		require.ErrorIs(t, owner.ask(t, 4, link).outcome(t), ErrLinkRevoked)
		require.Equal(t, keysOf(admin), owner.Members())
	})
}

func TestLinksOfAnotherProcess(t *testing.T) {
	withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
		secondary := func(m *teammate) *Client {
			return r.client(m.id, func(c *Config) { c.Store, c.Secondary = m.store, true })
		}
		g, err := secondary(owner).NewGroup(t.Context())
		require.NoError(t, err)
		require.NoError(t, g.change(t.Context(), groups.Host))
		link, err := g.NewLink(t.Context(), LinkOptions{})
		require.NoError(t, err)
		bob := owner.meet(2, func(c *Config) { c.AcceptGroup = nil })
		request, err := secondary(bob).JoinGroup(t.Context(), link, "Bob")
		require.NoError(t, err)
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		joined, err := request.Wait(ctx)
		require.NoError(t, err)
		require.Equal(t, []crypto.PublicKey{testenv.NumberedIdentity(2).Public()}, joined.Members())
	})
}

func TestGroupsOnly(t *testing.T) {
	testenv.Medium(t)
	withHost(t, func(t *testing.T, owner *teammate) {
		link := owner.newLink(t, LinkOptions{})
		require.NoError(t, owner.Close())
		bob := owner.meet(2)
		for range windowLetters + 1 {
			send(t, bob.Client, owner.id, "other mail")
		}
		_, err := bob.JoinGroup(t.Context(), link, "")
		require.NoError(t, err)

		brief := owner.r.client(owner.id, func(c *Config) { c.Store, c.GroupsOnly = owner.store, true })
		require.NoError(t, brief.SyncGroups(t.Context()))
		require.NoError(t, brief.Close())
		require.Zero(t, brief.Stats().Letters)
		require.NoError(t, bob.outcome(t))
		owner.start()
		require.GreaterOrEqual(t, owner.Stats().Letters, uint64(windowLetters))
	})
}

func TestSyncGroupsWithAFullInbox(t *testing.T) {
	testenv.Medium(t)
	withHost(t, func(t *testing.T, owner *teammate) {
		link := owner.newLink(t, LinkOptions{})
		require.NoError(t, owner.Close())
		const letters = 3 * windowLetters
		owner.r.limit(relay.DialectLimits{InboxMessages: letters, InboxPerSender: letters})
		bob := owner.meet(2)
		for range letters - 1 {
			send(t, bob.Client, owner.id, "other mail")
		}
		_, err := bob.JoinGroup(t.Context(), link, "")
		require.NoError(t, err)
		require.NoError(t, bob.Close())
		owner.r.limit(relay.DialectLimits{InboxMessages: letters / 2}) // so that taking the request makes no room

		slow := filterIncoming(func(*frame.Brep) bool { time.Sleep(20 * time.Millisecond); return true })
		brief := owner.r.client(owner.id, allOf(slow, func(c *Config) { c.Store, c.GroupsOnly = owner.store, true }))
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		defer cancel()
		require.NoError(t, brief.SyncGroups(ctx))
		require.Equal(t, keysOf(bob), brief.Group(owner.Owner(), owner.ID()).Members())
	})
}

func TestRequestIsAnsweredOnce(t *testing.T) {
	withHost(t, func(t *testing.T, owner *teammate) {
		terms, err := invite.ParseLink(owner.newLink(t, LinkOptions{}).URL())
		require.NoError(t, err)
		bob := owner.meet(2)
		send := func(nonce byte) {
			request := (&invite.Join{Link: *terms, Nonce: invite.Nonce{nonce}}).Request().Content()
			_, err := bob.sender.sendToIdentity(t.Context(), owner.key, newMessageID(invite.Marker, false), request)
			require.NoError(t, err)
			quiesce()
		}
		send(1)
		serial := owner.state().Roster.Serial
		send(2)
		require.Equal(t, serial+1, owner.state().Roster.Serial, "another nonce is another request")

		require.NoError(t, owner.Close())
		send(2) // as a service worker would have left it in the inbox
		require.NoError(t, bob.Close())
		time.Sleep(time.Hour)
		owner.start()
		quiesce()
		require.Equal(t, serial+1, owner.state().Roster.Serial)
	})
}

func TestLateRepeatOfAnAnsweredRequestChangesNoHostedRoster(t *testing.T) {
	withHost(t, func(t *testing.T, owner *teammate) {
		link := owner.newLink(t, LinkOptions{})
		bob := owner.ask(t, 2, link)
		terms, err := invite.ParseLink(link.URL())
		require.NoError(t, err)
		changesRoster := func(nonce byte) bool {
			time.Sleep(time.Minute)
			before := owner.state().Roster.ID
			request := (&invite.Join{Link: *terms, Nonce: invite.Nonce{nonce}}).Request().Content()
			_, err := bob.sender.sendToIdentity(t.Context(), owner.key, newMessageID(invite.Marker, false), request)
			require.NoError(t, err)
			quiesce()
			return owner.state().Roster.ID != before
		}
		require.True(t, changesRoster(1))
		require.False(t, changesRoster(1), "while the key is listed")

		require.NoError(t, bob.Leave(t.Context()))
		require.False(t, changesRoster(1), "after it has left")
		require.Empty(t, owner.Members())
		require.True(t, changesRoster(2), "a new nonce is a new request")
		require.Equal(t, keysOf(bob), owner.Members())
	})
}

func TestRepeatedRequestsCauseFewRosters(t *testing.T) {
	withHost(t, func(t *testing.T, owner *teammate) {
		link := owner.newLink(t, LinkOptions{})
		eve := owner.ask(t, 2, link)
		terms, err := invite.ParseLink(link.URL())
		require.NoError(t, err)
		join := invite.Join{Link: *terms}
		rostersAfter := func(requests int) (n int) {
			for range requests {
				time.Sleep(time.Minute)
				join.Nonce[0]++
				request := join.Request().Content()
				before := owner.state().Roster.ID
				_, err := eve.sender.sendToIdentity(t.Context(), owner.key, newMessageID(invite.Marker, false), request)
				require.NoError(t, err)
				if quiesce(); owner.state().Roster.ID != before {
					n++
				}
			}
			return n
		}
		require.Equal(t, 4, rostersAfter(8))
		time.Sleep(time.Hour)
		owner.start()
		require.Equal(t, 1, rostersAfter(3))

		require.NoError(t, eve.Leave(t.Context()))
		quiesce()
		_, err = eve.JoinGroup(t.Context(), link, "")
		require.NoError(t, err)
		require.ErrorIs(t, eve.outcome(t), ErrLinkUsedUp)
	})
}

func TestRetriedInvitationIsNotQuiet(t *testing.T) {
	withHost(t, func(t *testing.T, owner *teammate) {
		var isBroken atomic.Bool
		owner.store = hookedState{owner.store, func(bucket string) error {
			if isBroken.Load() && strings.HasPrefix(bucket, store.OutboxBucket) {
				return inbox.ErrStorageFull
			}
			return nil
		}}
		owner.start()
		var pushing atomic.Int32
		bob := owner.meet(2, filterIncoming(func(f *frame.Brep) bool {
			if f.Type == frame.TypeSealed && !wire.IsQuiet(f.ID) {
				pushing.Add(1)
			}
			return true
		}))
		isBroken.Store(true)
		require.NoError(t, owner.Add(t.Context(), bob.key))
		isBroken.Store(false)
		time.Sleep(time.Hour)
		requireTeam(t, owner, bob)
		require.EqualValues(t, 1, pushing.Load())
	})
}

func TestSecondaryReportsNoInvitationAfterAnAbandonedWait(t *testing.T) {
	withHost(t, func(t *testing.T, owner *teammate) {
		bob := owner.meet(2, func(c *Config) { c.AcceptGroup = nil })
		var dropped atomic.Int32
		var isSlow atomic.Bool
		secondary := owner.r.client(bob.id, allOf(filterIncoming(func(f *frame.Brep) bool {
			if isSlow.Load() {
				time.Sleep(time.Second)
			}
			return !isNotice(f) // which would end the wait early
		}), func(c *Config) {
			c.Store, c.Secondary, c.AcceptGroup = bob.store, true, nil
			c.Trace = &Trace{Dropped: func(crypto.PublicKey, error) { dropped.Add(1) }}
		}))
		request, err := secondary.JoinGroup(t.Context(), owner.newLink(t, LinkOptions{}), "")
		require.NoError(t, err)
		quiesce() // the primary joins, and forgets the request
		isSlow.Store(true)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second/2)
		defer cancel()
		_, err = request.Wait(ctx)
		require.ErrorIs(t, err, context.DeadlineExceeded)
		time.Sleep(10 * time.Second)
		isSlow.Store(false)
		require.Zero(t, dropped.Load())
		ctx, cancel = context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err = request.Wait(ctx)
		require.NoError(t, err)
	})
}

func TestInterruptedAdmissionIsReported(t *testing.T) {
	withRosters(t, func(t *testing.T, r *rig, owner *teammate) {
		owner.host(t)
		link := owner.newLink(t, LinkOptions{})
		var admissions atomic.Int32
		var isDeaf atomic.Bool
		count := func(c *Config) { c.Trace = &Trace{JoinRequest: func(JoinRequest, bool) { admissions.Add(1) }} }
		loseAnswers := filterIncoming(func(*frame.Brep) bool { return !isDeaf.Load() })
		owner.set = allOf(count, beforeRosters(func() { isDeaf.Store(true) }), loseAnswers)
		owner.start()
		bob := owner.ask(t, 2, link)
		require.Zero(t, admissions.Load(), "the relay's answer has not come")

		owner.set = count
		owner.start()
		require.NoError(t, bob.outcome(t))
		require.EqualValues(t, 1, admissions.Load())

		owner.start()
		require.EqualValues(t, 1, admissions.Load())
	})
}
