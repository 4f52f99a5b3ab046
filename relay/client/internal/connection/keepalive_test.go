package connection_test

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/dialect/brep"
	"github.com/sotto-relay/sotto/transport"
)

// A freezingConn receives nothing once frozen is set. It reports progress, as sockets do.
type freezingConn struct {
	transport.Conn
	frozen *atomic.Bool
}

func (freezingConn) Progress() (read, written int64) { return 1, 1 }

func (c freezingConn) Read() (transport.Kind, []byte, error) {
	for {
		if kind, msg, err := c.Conn.Read(); err != nil || !c.frozen.Load() {
			return kind, msg, err
		}
	}
}

func TestIdleClientLeavesFrozenRelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		relayID := testenv.Identity(t)
		id := testenv.Identity(t)
		log := slog.New(slog.DiscardHandler)
		srv := &relay.Server{Logger: log}
		defer srv.Close()
		var frozen, left atomic.Bool
		c, err := client.New(t.Context(), &client.Config{
			Identity: id, Logger: log, Trace: &client.Trace{Disconnected: func(error, time.Duration) { left.Store(true) }},
			Dial: func(context.Context) (transport.Conn, error) {
				return freezingConn{srv.Dial(brep.Dialect{Identity: relayID, Keepalive: 4 * time.Second}), &frozen}, nil
			},
		})
		require.NoError(t, err)
		defer c.Close()

		time.Sleep(time.Minute)
		require.False(t, left.Load())
		frozen.Store(true)
		time.Sleep(14 * time.Second)
		require.True(t, left.Load())
	})
}
