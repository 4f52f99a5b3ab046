package node

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/admin"
	"github.com/sotto-relay/sotto/relay/client"
)

// requireGuest checks that an identity can do what an applicant cannot.
func (h *home) requireGuest(id *crypto.Identity, token string) {
	h.t.Helper()
	capabilities, err := h.mustConnect(id, token).Capabilities(h.t.Context())
	require.NoError(h.t, err)
	require.Contains(h.t, capabilities.Features, "logs")
}

func TestGuestsOfAStolenKeyMoveToANewOne(t *testing.T) {
	testenv.Medium(t)
	inviters := map[string]func(*home) *client.Client{
		"listed": func(h *home) *client.Client {
			id := testenv.Identity(h.t)
			h.write(h.keys, id.Public().String())
			require.NoError(h.t, h.node.Reload())
			return h.mustConnect(id, "")
		},
		"promoted": func(h *home) *client.Client {
			id, c := h.guest()
			require.NoError(h.t, c.Close())
			require.NoError(h.t, h.node.Admin().PromoteGuest(h.t.Context(), id.Public()))
			return h.mustConnect(id, "")
		},
	}
	for name, newInviter := range inviters {
		t.Run(name, func(t *testing.T) {
			inHome(t, func(t *testing.T, h *home) {
				victim, friend, accomplice := newInviter(h), testenv.Identity(t), testenv.Identity(t)
				link := h.link(h.createGroup(victim), client.LinkOptions{Uses: 2})
				h.joinAs(friend, link)
				time.Sleep(time.Minute + time.Millisecond)
				move := admin.GuestMove{Inviter: victim.Key(), Before: time.Now()}
				h.joinAs(accomplice, link)
				_, err := h.node.Admin().Ban(t.Context(), admin.Target{Address: relay.KeyAddress(victim.Key())}, 0)
				require.NoError(t, err)

				_, err = h.node.Admin().RestoreGuests(t.Context(), move)
				require.ErrorContains(t, err, "if the inviter has a new key")
				move.To = newInviter(h).Key()
				moved, err := h.node.Admin().RestoreGuests(t.Context(), move)
				require.NoError(t, err)
				assert.Equal(t, 1, moved)
				h.requireGuest(friend, "")
				assert.Contains(t, h.refusal(accomplice, link.Pass()), "no longer admitted")
			})
		})
	}
}

func TestAnEndedGuestThatHasTriedALinkCanBeRestored(t *testing.T) {
	testenv.Medium(t)
	remedies := map[string]func(*home, crypto.PublicKey){
		"move": func(h *home, _ crypto.PublicKey) {
			moved, err := h.node.Admin().MoveGuests(h.t.Context(), h.annID.Public(), bobsToken)
			require.NoError(h.t, err)
			require.Equal(h.t, 1, moved)
		},
		"promote": func(h *home, key crypto.PublicKey) {
			require.NoError(h.t, h.node.Admin().PromoteGuest(h.t.Context(), key))
		},
		"list the token again": func(h *home, _ crypto.PublicKey) {
			h.write(h.tokens, annsToken)
			require.NoError(h.t, h.node.Reload())
		},
	}
	for name, remedy := range remedies {
		t.Run(name, func(t *testing.T) {
			inHome(t, func(t *testing.T, h *home) {
				id, _ := h.guest()
				h.write(h.tokens, bobsToken)
				require.NoError(t, h.node.Reload())
				before := h.guests()
				time.Sleep(time.Minute)

				bob := h.mustConnect(testenv.Identity(t), bobsToken)
				link := h.link(h.createGroup(bob), client.LinkOptions{})
				require.NoError(t, bob.Close())
				require.NoError(t, h.mustConnect(id, link.Pass()).Close())
				assert.Equal(t, before, h.guests())

				remedy(h, id.Public())
				h.requireGuest(id, "")
				h.requireGuest(id, link.Pass())
			})
		})
	}
}
