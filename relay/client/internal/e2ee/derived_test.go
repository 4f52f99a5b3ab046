package e2ee

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/testenv"
)

// If a card expired before its predecessor, the relay would have none, and contacts would go back to the predecessor.
func TestDerivedCardOutlastsTheOneItReplaces(t *testing.T) {
	ways := map[string]func(*testing.T, *Keyring, *crypto.Card) *crypto.Card{
		"Supersede": func(t *testing.T, r *Keyring, theirs *crypto.Card) *crypto.Card {
			require.NoError(t, r.Supersede(t.Context(), theirs))
			card, _ := r.Current()
			return card
		},
		"Replacement": func(t *testing.T, r *Keyring, theirs *crypto.Card) *crypto.Card {
			card, err := r.Replacement(theirs)
			require.NoError(t, err)
			return card
		},
	}
	for name, replace := range ways {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				id := testenv.NumberedIdentity(1)
				time.Sleep(time.Until(periodAt(id, time.Now()).start().Add(2*cardRenew - time.Hour))) // late in a period
				random := newCard(t, id, uint64(time.Now().UnixMilli()), time.Now().Add(-clockSkew), cardLife)
				card := replace(t, testRing(t, id, nil), random)
				require.Greater(t, card.Serial(), random.Serial())
				require.False(t, card.NotAfter().Before(random.NotAfter()), "it expires on %v", card.NotAfter())

				other := testRing(t, id, nil)
				again, err := other.Replacement(card)
				require.NoError(t, err)
				require.Nil(t, again, "another device leaves it alone")
				require.NoError(t, other.Supersede(t.Context(), card))
				adopted, _ := other.Current()
				require.Equal(t, card.KeyID(), adopted.KeyID())

				letter := sealTo(t, testenv.NumberedIdentity(2), card)
				for _, wait := range []time.Duration{0, time.Until(card.NotAfter()) + KeyRetention} {
					time.Sleep(wait)
					_, err = testRing(t, id, nil).Open(letter, time.Time{})
					require.NoError(t, err, "after %v", wait)
				}
				renewal, err := other.Renewal(card)
				require.NoError(t, err)
				require.True(t, renewal.NotAfter().After(card.NotAfter()))
			})
		})
	}
}

func TestDerivedCardReplacesOneFromTheFuture(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := testRing(t, testenv.NumberedIdentity(1), nil)
		card, err := r.Replacement(newCard(t, r.identity, 1<<50, time.Now().Add(2*cardLife), cardLife))
		require.NoError(t, err)
		require.False(t, card.NotBefore().After(time.Now()))
	})
}
