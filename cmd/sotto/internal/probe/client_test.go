//go:build long || medium

package probe

import (
	"context"
	"log/slog"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/dialect/brep"
	"github.com/sotto-relay/sotto/transport"
)

func TestMain(m *testing.M) { testenv.Main(m) }

// What a relay says that was not asked is no answer.
func TestNodeInfoAnswer(t *testing.T) {
	srv, relayID := &relay.Server{Logger: slog.New(slog.DiscardHandler)}, testenv.Identity(t)
	defer srv.Close()
	dial := func(context.Context) (transport.Conn, error) {
		return srv.Dial(brep.Dialect{Identity: relayID, PresenceQueries: true}), nil
	}
	id := testenv.Identity(t)
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	p, err := Login(ctx, dial, id, nil)
	require.NoError(t, err)
	defer p.Close()
	say := func(n frame.NodeInfo) {
		payload, err := n.Append(nil)
		require.NoError(t, err)
		require.NoError(t, p.client.Send(ctx, &frame.Brep{Type: frame.TypeNodeInfo, Payload: payload}))
	}
	say(frame.NodeInfo{Subtype: frame.NodeInfoRequestServers})
	say(frame.NodeInfo{Subtype: frame.NodeInfoQueryClient, Client: [32]byte{1}})
	n, err := p.nodeInfo(ctx, frame.NodeInfo{Subtype: frame.NodeInfoQueryClient, Client: id.Public()}, frame.NodeInfoQueryResponse)
	require.NoError(t, err)
	assert.True(t, n.Found)
	assert.Equal(t, relayID.String(), crypto.PublicKey(n.Relay).String())
}
