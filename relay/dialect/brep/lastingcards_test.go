package brep

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/logs"
)

// keepLogs configures a rig to keep logs in memory.
func keepLogs(r *rig) {
	r.Logs = true
	r.server.Inbox = inbox.NewMemory(nil)
}

func lastingCard(t *testing.T, id *crypto.Identity) []byte {
	card, _, err := id.LastingCard()
	require.NoError(t, err)
	return card.Bytes()
}

func TestLastingCardsAreDroppedByLastUse(t *testing.T) {
	testenv.Long(t)
	bubble(t, keepLogs, func(t *testing.T, r *rig) {
		publish := func(seed byte) crypto.PublicKey {
			p := r.login(testenv.NumberedIdentity(seed), formExtended)
			p.call(logs.PutLastingRequest(lastingCard(t, p.id)))
			time.Sleep(25 * time.Hour)
			return p.id.Public()
		}
		active, idle := publish(11), publish(12)
		publish(11)
		small := table{bucket: lastingBucket, kept: 1}
		require.NoError(t, small.trim(t.Context(), r.server.State))
		answer := r.login(testenv.NumberedIdentity(13), formExtended).call(logs.GetLastingRequest([]crypto.PublicKey{active, idle}))
		cards, err := logs.DecodeLastingCards([]byte(answer))
		require.NoError(t, err)
		require.Equal(t, [][]byte{lastingCard(t, testenv.NumberedIdentity(11))}, cards)
	})
}
