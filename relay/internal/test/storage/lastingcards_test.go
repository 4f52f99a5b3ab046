package storage

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay"
)

func lastingCard(t *testing.T, id *crypto.Identity) []byte {
	card, _, err := id.LastingCard()
	require.NoError(t, err)
	return card.Bytes()
}

func (p *logPeer) lastingCards(keys ...crypto.PublicKey) [][]byte {
	cards, err := logs.DecodeLastingCards(p.request(logs.GetLastingRequest(keys)))
	require.NoError(p.t, err)
	return cards
}

func TestLastingCards(t *testing.T) {
	onEveryStore(t, relay.Limits{}, func(t *testing.T, a, b *rig) {
		alice, bob := a.logPeer(testenv.NumberedIdentity(1)), b.logPeer(testenv.NumberedIdentity(2))
		card := lastingCard(t, alice.id)
		require.Empty(t, bob.lastingCards(alice.id.Public()))
		require.True(t, logs.IsLastingNew(alice.request(logs.PutLastingRequest(card))))
		require.Contains(t, string(alice.request(logs.PutLastingRequest(card))), `"new":false`)
		require.Equal(t, [][]byte{card}, bob.lastingCards(bob.id.Public(), alice.id.Public()))

		forged := lastingCard(t, bob.id)
		forged[100] ^= 1
		for code, request := range map[string][]byte{
			"denied":        logs.PutLastingRequest(card),
			"bad-signature": logs.PutLastingRequest(forged),
			"not a card":    logs.PutLastingRequest(card[1:]),
			"1 to 32 keys":  logs.GetLastingRequest(make([]crypto.PublicKey, logs.MaxLastingKeys+1)),
		} {
			require.Contains(t, string(bob.request(request)), code)
		}
		require.Empty(t, alice.lastingCards(bob.id.Public()))

		alice.request([]byte(`{"t":"erase"}`))
		require.Empty(t, bob.lastingCards(alice.id.Public()))
	})
}
