//go:build long || medium

package compat

// These tests read what testdata/ends_test.go wrote.

import (
	"context"
	"os"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/brepclient"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/mesh"
	"github.com/sotto-relay/sotto/relay/client"
)

// withEnds runs a test for the store and for the backup of each release.
func withEnds(t *testing.T, test func(context.Context, *testing.T, *privateRig)) {
	eachStore(t, WithEnds, "ends", func(ctx context.Context, t *testing.T, dir string, _ <-chan []byte) {
		test(ctx, t, newPrivateRig(t, dir))
	})
}

func TestReleasedEndedGroupIsNotListed(t *testing.T) {
	withEnds(t, func(ctx context.Context, t *testing.T, r *privateRig) {
		conn := must(r.node.Dialer("brep")(ctx))
		login := &brepclient.ClientOptions{Identity: neighbour, Token: neighbourToken}
		rows, _, err := logs.DecodeGroups(ask(t, conn, login, logs.GroupsRequest("")))
		require.NoError(t, err)
		require.Len(t, rows, 1)
		assert.EqualValues(t, crypto.GroupID(must(os.ReadFile("kept"))), rows[0].ID)
	})
}

// The former relay's roster lacks both bob and the neighbour. Only the client's record of the move tells bob, who was
// removed there, from the neighbour, who joined at the new relay.
func TestReleasedMoveSparesNewcomers(t *testing.T) {
	withEnds(t, func(ctx context.Context, t *testing.T, r *privateRig) {
		destination := newRig(t, "destination", mesh.Config{Identity: identity(70)})
		destination.brep.Logs = true
		group := savedGroup(destination.client(r.device("mover")), "moved")
		former := must(r.login(client.Config{Identity: sponsor, Token: sponsorToken}))

		removed := must(group.AnnounceMove(ctx, former, "wss://new.example"))
		assert.Equal(t, []crypto.PublicKey{bob.Public()}, removed)
		assert.ElementsMatch(t, []crypto.PublicKey{alice.Public(), neighbour.Public()}, group.Members())
	})
}
