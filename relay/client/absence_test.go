package client

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/testenv"
)

func TestUnhostedChangeSaysThatItWasMade(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		owner, bob := r.client(testenv.NumberedIdentity(1), nil), testenv.NumberedIdentity(2)
		require.NoError(t, owner.Pair(t.Context(), crypto.Pairing{Key: bob.Public(), Card: uint64(time.Now().UnixMilli())}))
		g, err := owner.NewGroup(t.Context())
		require.NoError(t, err)
		err = g.Add(t.Context(), bob.Public())
		requireCardError(t, err, bob, ErrCardWithheld)
		require.NotErrorIs(t, err, ErrCardExpired, "no absence explains the lack of a new card")
		require.ErrorContains(t, err, "the group has been changed")
		require.Equal(t, []crypto.PublicKey{bob.Public()}, g.Members())
	})
}
