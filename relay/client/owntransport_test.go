package client_test

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/brepconn"
	"github.com/sotto-relay/sotto/relay/relaytest"
	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/tcp"
)

func TestStreamsArePingedByDefault(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		pair := relaytest.NewPair(t, nil)
		listener := relaytest.NewListener()
		network := relaytest.NewNetwork(t, 1)
		go func() { _ = pair.Server.Serve(tcp.NewListener(listener, brepconn.Framing{}, nil), pair.Dialect) }()
		var disconnects atomic.Int64
		c, err := client.New(t.Context(), &client.Config{
			Identity: testenv.Identity(t),
			Dial:     tcp.Dialer("relay:1", brepconn.Framing{}, &tcp.DialOptions{Dial: network.Dial(listener.Dial)}),
			Logger:   slog.New(slog.DiscardHandler),
			Trace:    &client.Trace{Disconnected: func(error, time.Duration) { disconnects.Add(1) }},
		})
		require.NoError(t, err)
		defer c.Close()

		slow := relaytest.Faults{Bandwidth: 8 << 10}
		network.Set(slow, slow)
		_, err = c.Send(t.Context(), c.Key(), client.Text(string(make([]byte, 1<<20))), client.NoWait())
		require.NoError(t, err)
		time.Sleep(10 * time.Minute)
		require.EqualValues(t, 1, c.Stats().Letters)
		require.Zero(t, disconnects.Load(), "a frame that takes two minutes each way")

		dead := relaytest.Faults{BlackHole: true}
		network.Set(dead, dead)
		time.Sleep(time.Minute)
		require.NotZero(t, disconnects.Load())
	})
}

func TestDialGetsValuesOfNew(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		type userKey struct{}
		pair := relaytest.NewPair(t, nil)
		var user any
		c, err := client.New(context.WithValue(t.Context(), userKey{}, "ann"), &client.Config{
			Identity: testenv.Identity(t),
			Logger:   slog.New(slog.DiscardHandler),
			Dial: func(ctx context.Context) (transport.Conn, error) {
				user = ctx.Value(userKey{})
				return pair.Dial(ctx)
			},
		})
		require.NoError(t, err)
		require.NoError(t, c.Close())
		require.Equal(t, "ann", user)
	})
}
