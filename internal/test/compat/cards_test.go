//go:build long || medium

package compat

import (
	"encoding/hex"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/brepconn"
	"github.com/sotto-relay/sotto/relay/client/state"
	"github.com/sotto-relay/sotto/transport/tcp"
)

// A derived card that replaces a newer one has the keys of the next period, which no release uses for a card. The first
// release opens only what is sealed to cards that it would make itself, so never to a replacement.
func TestReleaseOpensLetterForLateDerivedCard(t *testing.T) {
	each(t, Commits[1:], peerSource, func(t *testing.T, program string) {
		m, shared := newEmptyMeeting(t), identity(releasedPeer)
		store := must(state.Open(t.TempDir()))
		defer store.Close()
		for _, cfg := range []client.Config{{Store: store}, {}} { // random keys, and then derived ones
			cfg.Identity, cfg.Dial = shared, tcp.Dialer(m.address, brepconn.Framing{}, nil)
			device := must(client.New(m.ctx, &cfg))
			require.NoError(t, device.Shutdown(m.ctx))
		}

		owner := m.client(1)
		g := must(owner.NewGroup(m.ctx))
		id := g.ID()
		require.NoError(t, g.Add(m.ctx, shared.Public()))
		require.NoError(t, owner.Shutdown(m.ctx)) // so that the key can only come from the stored letter

		m.startReleased(program)
		m.do("open", 1, hex.EncodeToString(id[:]))
		m.until("the group's key", func() bool { return m.do("epoch") != "0" })
	})
}
