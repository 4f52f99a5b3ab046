package node

import (
	"context"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/access"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/channel"
	"github.com/sotto-relay/sotto/relay/client/history"
	"github.com/sotto-relay/sotto/relay/client/pairing"
)

func requireRecipientDenied(t *testing.T, err error) {
	t.Helper()
	var refused *client.RefusedError
	require.ErrorAs(t, err, &refused)
	require.Equal(t, frame.CodeDenied, refused.Code)
}

// withRestrictedGuest runs a test with a guest whose sponsor may write only to ann, and with another user.
func withRestrictedGuest(t *testing.T, test func(t *testing.T, guest, ann, bob *client.Client), adjust ...func(*Config)) {
	sponsors := new(changingSponsors)
	inHome(t, func(t *testing.T, h *home) {
		restrict := func(p *relay.Permit) { p.Recipients = &relay.RecipientPermissions{Keys: [][32]byte{h.ann.Key()}} }
		sponsors.terms.Store(&restrict)
		_, guest := h.guest()
		bob := h.mustConnect(testenv.Identity(t), bobsToken)
		time.Sleep(time.Minute) // the guest logs in again after joining
		synctest.Wait()
		test(t, guest, h.ann, bob)
	}, func(c *Config) {
		sponsors.Authenticator = c.Access.(*access.Authenticator)
		c.Access = sponsors
		for _, f := range adjust {
			f(c)
		}
	})
}

func TestRecipientsCoverLettersAndChannels(t *testing.T) {
	withRestrictedGuest(t, func(t *testing.T, guest, ann, bob *client.Client) {
		ctx := testContext(t)
		for _, options := range [][]client.SendOption{nil, {client.Signed()}, {client.Clear()}} {
			_, err := guest.Send(ctx, bob.Key(), client.Text("unlock"), options...)
			requireRecipientDenied(t, err)
			_, err = guest.Send(ctx, ann.Key(), client.Text("hello"), options...)
			require.NoError(t, err)
		}
		mux := channel.New(guest, nil)
		defer mux.Close()
		dial := func(peer *client.Client) error {
			server := channel.New(peer, nil)
			defer server.Close()
			_, err := server.Listen(ctx, "door", channel.AllowAll)
			require.NoError(t, err)
			_, err = mux.Dial(ctx, peer.Key(), "door")
			return err
		}
		requireRecipientDenied(t, dial(bob))
		require.NoError(t, dial(ann))
	})
}

func TestRecipientsCoverTheMembersOfGroups(t *testing.T) {
	withRestrictedGuest(t, func(t *testing.T, guest, ann, bob *client.Client) {
		ctx := testContext(t)
		group, err := guest.NewGroup(ctx)
		require.NoError(t, err)
		_, err = history.Open(ctx, group, "chat", nil)
		require.NoError(t, err)

		err = group.Add(ctx, bob.Key())
		requireRecipientDenied(t, err)
		assert.ErrorContains(t, err, "does not list in recipients")
		require.NoError(t, group.Add(ctx, ann.Key()), "the refusal leaves the group usable")
		assert.Contains(t, group.Members(), ann.Key())
		assert.NotContains(t, group.Members(), bob.Key())
	})
}

// Which side opens the channel depends on the keys, so each side takes each role.
func TestRecipientsExplainWhyPairingFails(t *testing.T) {
	for _, restrictedJoins := range []bool{false, true} {
		var log logBuffer
		withRestrictedGuest(t, func(t *testing.T, guest, _, bob *client.Client) {
			inviter, joiner := guest, bob
			if restrictedJoins {
				inviter, joiner = bob, guest
			}
			invitation, err := pairing.Invite(inviter, &pairing.Options{Timeout: time.Minute})
			require.NoError(t, err)
			go func() { _, _ = invitation.Wait(t.Context()) }()
			_, err = pairing.Join(t.Context(), joiner, invitation.Code(), nil)
			assert.ErrorIs(t, err, pairing.ErrUnreachable)
			assert.ErrorIs(t, err, pairing.ErrNotFound)
			assert.Equal(t, 1, strings.Count(log.String(), "to link a device"))
		}, func(c *Config) { c.Logger = log.logger() })
	}
}

func TestRecipientsDoNotRestrictReceiving(t *testing.T) {
	withRestrictedGuest(t, func(t *testing.T, guest, _, bob *client.Client) {
		ctx := testContext(t)
		go func() {
			_ = guest.Handle(ctx, func(_ context.Context, l *client.Letter) error {
				if l.Text() == "unwanted" {
					return client.ErrDiscarded // the relay refuses the notice about that
				}
				return nil
			})
		}()
		_, err := bob.Send(ctx, guest.Key(), client.Text("unwanted"), client.NoWait())
		require.NoError(t, err)
		_, err = bob.Send(ctx, guest.Key(), client.Text("wanted"), client.Until(client.Read))
		require.NoError(t, err)
		assert.NoError(t, guest.Flush(ctx))
		assert.Empty(t, guest.Pending())
	})
}
