package client

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay/client/internal/invite"
)

func beSecondary(c *Config) { c.Secondary = true }

func (m *teammate) linkStatus(t *testing.T) LinkStatus {
	t.Helper()
	all, err := m.Links(t.Context())
	require.NoError(t, err)
	require.Len(t, all, 1)
	return all[0]
}

func TestAnotherDeviceAnswersALink(t *testing.T) {
	for name, option := range map[string]func(*Config){"with a Store": allOf(), "without": func(c *Config) { c.Store = nil }} {
		t.Run(name, func(t *testing.T) {
			withHost(t, func(t *testing.T, phone *teammate) {
				link := phone.newLink(t, LinkOptions{})
				require.NoError(t, phone.Close())
				laptop := phone.device(option)
				bob := phone.ask(t, 2, link)
				require.NoError(t, bob.outcome(t))
				require.NoError(t, laptop.Close())

				phone.start()
				require.ErrorIs(t, phone.ask(t, 3, link).outcome(t), ErrLinkUsedUp)
				require.Equal(t, bob.key, phone.linkStatus(t).Admitted[0].From)
			})
		})
	}
}

func TestTwoDevicesApproveOneUseAtOnce(t *testing.T) {
	withHost(t, func(t *testing.T, phone *teammate) {
		link := phone.newLink(t, LinkOptions{Approval: true})
		var tap recordTap
		laptop := phone.device(beSecondary, tap.option)
		bob, carol, dave := phone.ask(t, 2, link), phone.ask(t, 3, link), phone.ask(t, 4, link)
		require.NoError(t, laptop.Decline(t.Context(), dave.key))
		require.ErrorIs(t, dave.outcome(t), ErrJoinDeclined)
		waiting, err := phone.JoinRequests(t.Context())
		require.NoError(t, err)
		require.Len(t, waiting, 2)

		// The laptop has found the use free when the phone takes it.
		tap.beforePut.Store(new(func() { assert.NoError(t, phone.Approve(t.Context(), bob.key)) }))
		require.ErrorIs(t, laptop.Approve(t.Context(), carol.key), ErrLinkUsedUp)
		require.NoError(t, bob.outcome(t))
		require.ErrorIs(t, carol.outcome(t), ErrLinkUsedUp)
	})
}

func TestRestoredRelayUndoesNoUseOrRevocation(t *testing.T) {
	withHost(t, func(t *testing.T, phone *teammate) {
		r := phone.r
		used, revoked := phone.newLink(t, LinkOptions{}), phone.newLink(t, LinkOptions{})
		laptop := phone.device(beSecondary)
		_, err := laptop.Links(t.Context())
		require.NoError(t, err)
		backup := r.backUpRecords()
		require.NoError(t, phone.ask(t, 2, used).outcome(t))
		require.NoError(t, phone.RevokeLink(t.Context(), revoked.ID))
		time.Sleep(time.Second)
		require.NoError(t, phone.Close())
		require.NoError(t, laptop.Close())

		r.restartOnState(backup)
		tablet := phone.device()
		later := tablet.newLink(t, LinkOptions{}) // the record diverges
		laptop.start()                            // which has only seen the use and the revocation
		require.ErrorIs(t, phone.ask(t, 3, used).outcome(t), ErrLinkUsedUp)
		require.ErrorIs(t, phone.ask(t, 4, revoked).outcome(t), ErrLinkRevoked)
		require.NoError(t, laptop.RevokeLink(t.Context(), later.ID))
	})
}

func TestRevocationWithoutAConnection(t *testing.T) {
	withHost(t, func(t *testing.T, phone *teammate) {
		link := phone.newLink(t, LinkOptions{})
		phone.r.stop()
		quiesce()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		require.ErrorContains(t, phone.RevokeLink(ctx, link.ID), "revoked on this device")
		phone.r.restartOnState(phone.r.state)
		require.ErrorIs(t, phone.device(beSecondary).linkStatus(t).Err, ErrLinkRevoked)
	})
}

func TestLinksMoveIntoTheRecord(t *testing.T) {
	withHost(t, func(t *testing.T, phone *teammate) {
		var tap recordTap
		tap.isDenied.Store(true)
		phone.set = tap.option
		phone.start()
		link := phone.newLink(t, LinkOptions{Uses: 2})
		require.NoError(t, phone.ask(t, 2, link).outcome(t))
		require.False(t, phone.linkStatus(t).Shared)
		require.Zero(t, tap.requests.Load())

		tap.isDenied.Store(false)
		phone.start()
		status := phone.device(beSecondary).linkStatus(t)
		require.Equal(t, []any{link.URL(), 1, true}, []any{status.URL(), status.Used, status.Shared})
		tap.requests.Store(0)
		phone.start()
		require.EqualValues(t, 1, tap.requests.Load(), "a login at which nothing has changed")
	})
}

func TestLinksAtAFullRelay(t *testing.T) {
	withHost(t, func(t *testing.T, phone *teammate) {
		r := phone.r
		shared := phone.newLink(t, LinkOptions{Uses: 2, Name: strings.Repeat("n", 60)})
		r.limits.RecordBytes = 1
		r.restartOnState(r.state)
		own := phone.newLink(t, LinkOptions{})
		require.NoError(t, phone.ask(t, 2, own).outcome(t))
		require.ErrorIs(t, phone.ask(t, 3, own).outcome(t), ErrLinkUsedUp)
		require.NoError(t, phone.ask(t, 4, shared).outcome(t))
		require.NoError(t, phone.Close())

		laptop := phone.device()
		status := laptop.linkStatus(t)
		require.Equal(t, []int{1, 0}, []int{status.Used, len(status.Admitted)}, "the use is counted without its key")
		require.NoError(t, phone.ask(t, 5, shared).outcome(t))
		phone.start()
		require.ErrorIs(t, phone.ask(t, 6, shared).outcome(t), ErrLinkUsedUp)
	})
}

func TestUnknownSecretsShareALookup(t *testing.T) {
	withHost(t, func(t *testing.T, owner *teammate) {
		var tap recordTap
		owner.set = tap.option
		owner.start()
		stranger := owner.meet(2)
		tap.requests.Store(0)
		for i := range 100 {
			request := invite.Letter{Kind: invite.Request, Owner: owner.key, Group: owner.ID(), Secret: invite.Secret{byte(i)}}
			_, err := stranger.sender.sendToIdentity(t.Context(), owner.key, newMessageID("", false), request.Content())
			require.NoError(t, err)
			time.Sleep(10 * time.Millisecond)
		}
		require.NoError(t, owner.SyncGroups(t.Context()))
		require.LessOrEqual(t, tap.requests.Load(), int32(3))
		require.Nil(t, owner.records.Cached(invite.RecordName))
	})
}

func TestLinkOutlastsALeavingThatAnotherDeviceHandles(t *testing.T) {
	withHost(t, func(t *testing.T, phone *teammate) {
		member := phone.invite(t, 2)
		link := phone.newLink(t, LinkOptions{})
		require.NoError(t, phone.Close())
		laptop := phone.device()
		require.NoError(t, member.Leave(t.Context()))
		quiesce()
		require.Empty(t, laptop.Members())
		require.NoError(t, laptop.Close())
		phone.start()
		require.NoError(t, phone.ask(t, 4, link).outcome(t))
	})
}

func TestDeviceWithoutTheGroupLeavesTheRequest(t *testing.T) {
	withoutHost(t, func(t *testing.T, phone *teammate) {
		link := phone.newLink(t, LinkOptions{})
		require.NoError(t, phone.Close())
		laptop := phone.r.client(phone.id, func(c *Config) { c.Store = inbox.NewMemoryState(nil) })
		bob := phone.ask(t, 2, link)
		require.ErrorIs(t, bob.outcome(t), context.DeadlineExceeded)
		require.NoError(t, laptop.Close())
		phone.start()
		require.NoError(t, bob.outcome(t))
	})
}
