//go:build long || medium

package chaos

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/relaytest"
	"github.com/sotto-relay/sotto/transport/ws"
)

func TestCardLookupBehindDownload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		srv, listener, _ := defaultRelay(t)
		login := func(link relaytest.Faults) (*client.Client, crypto.PublicKey) {
			id, network := testenv.Identity(t), relaytest.NewNetwork(t, 1)
			network.Set(link, link)
			c := connect(t, client.Config{
				Identity: id, Logger: slog.New(slog.DiscardHandler),
				Dial: ws.Dialer("ws://relay.example", &ws.DialOptions{Dial: network.Dial(listener.Dial)}),
			})
			require.NoError(t, c.PublishCard(t.Context()))
			return c, id.Public()
		}
		slow, slowKey := login(relaytest.Faults{Delay: 300 * time.Millisecond, Bandwidth: 64_000 / 8, Buffer: 1 << 20})
		fast, fastKey := login(relaytest.Faults{})
		_, err := fast.Send(t.Context(), slowKey, client.Raw(make([]byte, 400_000)))
		require.NoError(t, err)

		start := time.Now()
		_, err = slow.Send(t.Context(), fastKey, client.Text("x"), client.Until(client.Stored))
		require.NoError(t, err)
		require.Greater(t, time.Since(start), 45*time.Second, "the download was in the way")
		var suites []crypto.Suite
		for e, err := range srv.Inbox.Entries(t.Context(), relay.Address{Realm: relay.RealmBrep, Name: string(fastKey[:])}, 1) {
			require.NoError(t, err)
			sealed, err := frame.DecodeSealed(e.Data[frame.BrepHeaderSize:])
			require.NoError(t, err)
			suites = append(suites, crypto.Suite(sealed.Suite))
		}
		require.Equal(t, []crypto.Suite{crypto.SuiteXWing}, suites)
	})
}
