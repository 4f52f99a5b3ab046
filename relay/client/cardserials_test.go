package client

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
)

func storedContact(t *testing.T, c *Client, who *crypto.Identity) store.Contact {
	contacts, err := newStore(&c.cfg).Contacts()
	require.NoError(t, err)
	contact, err := contacts.Get(t.Context(), who.Public())
	require.NoError(t, err)
	return contact
}

func TestStoreKeepsOnlyTheSerialOfAnExpiredCard(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		alice, bob := testenv.NumberedIdentity(1), testenv.NumberedIdentity(2)
		state := inbox.NewMemoryState(nil)
		sameStore := func(c *Config) { c.Store = state }
		r.visit(bob, emptyStore)
		a := r.client(alice, sameStore)
		send(t, a, bob, "x")
		r.skip(88 * 24 * time.Hour)
		valid := storedContact(t, a, bob)
		require.NotNil(t, valid.Card)
		r.skip(4 * 24 * time.Hour)
		require.Equal(t, store.Contact{MinSerial: valid.MinSerial}, storedContact(t, a, bob))

		require.NoError(t, a.Close())
		a = r.client(alice, sameStore)
		_, err := a.Send(t.Context(), bob.Public(), Text("the relay has no card"))
		require.ErrorIs(t, err, ErrCardWithheld)
		r.visit(bob, emptyStore)
		send(t, a, bob, "it has a new one")
	})
}

func TestCardsDoNotFillTheStoreInMemory(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		r.visit(testenv.NumberedIdentity(1), nil) // the relay chooses its own limits first
		c := clientWithLittleMemory(r)
		for i := range byte(50) {
			peer := testenv.NumberedIdentity(i + 1)
			r.visit(peer, nil)
			send(t, c, peer, "x")
		}
		_, err := c.NewGroup(t.Context())
		require.NoError(t, err)
	})
}
