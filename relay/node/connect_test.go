package node

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/pipe"
)

// ownConnections runs a test with each way of connecting to a Node without its listeners.
func ownConnections(t *testing.T, test func(t *testing.T, dialer func(*Node, string) transport.Dialer)) {
	served := func(n *Node, dialect string) transport.Dialer {
		l := pipe.Listen()
		go func() { _ = n.Serve(l, dialect) }()
		return l.Dial
	}
	for name, dialer := range map[string]func(*Node, string) transport.Dialer{"Dialer": (*Node).Dialer, "Serve": served} {
		t.Run(name, func(t *testing.T) { synctest.Test(t, func(t *testing.T) { test(t, dialer) }) })
	}
}

func TestOwnConnectionsSpeakEveryDialect(t *testing.T) {
	ownConnections(t, func(t *testing.T, dialer func(*Node, string) transport.Dialer) {
		opened := make(chan string, 1)
		n := start(t, Config{Trace: &relay.Trace{Opened: func(c relay.ConnInfo) { opened <- c.Dialect }}})
		for _, dialect := range []string{"brep", "json", "blind"} {
			conn, err := dialer(n, dialect)(t.Context())
			require.NoError(t, err)
			require.Equal(t, dialect, <-opened)
			require.NoError(t, conn.Close(0, ""))
		}
	})
}

func TestOwnConnectionsHaveTheSettingsOfTheNode(t *testing.T) {
	ownConnections(t, func(t *testing.T, dialer func(*Node, string) transport.Dialer) {
		n := start(t, Config{Version: "v9"})
		c, err := client.New(t.Context(), &client.Config{Identity: testenv.Identity(t), Dial: dialer(n, "brep"), Logger: quiet})
		require.NoError(t, err)
		defer c.Close()
		capabilities, err := c.Capabilities(t.Context())
		require.NoError(t, err)
		require.Equal(t, "v9", capabilities.Version)
		require.Subset(t, capabilities.Features, []string{"logs", "files", "delete"})
	})
}

// A losingConn loses what is written to it once it is dead, and reports no error.
type losingConn struct {
	transport.Conn
	dead *atomic.Bool
}

func (c losingConn) Write(k transport.Kind, msgs [][]byte) (int, error) {
	if c.dead.Load() {
		return len(msgs), nil
	}
	return c.Conn.Write(k, msgs)
}

func (c losingConn) Close(code uint16, reason string) error {
	if c.dead.Load() {
		return nil
	}
	return c.Conn.Close(code, reason)
}

func TestServeEndsTheSessionOfADeadPeer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		n, l := start(t, Config{}), pipe.Listen()
		go func() { _ = n.Serve(l, "brep") }()
		var dead atomic.Bool
		dial := func(ctx context.Context) (transport.Conn, error) {
			if dead.Load() {
				return nil, net.ErrClosed
			}
			conn, err := l.Dial(ctx)
			return losingConn{conn, &dead}, err
		}
		c, err := client.New(t.Context(), &client.Config{Identity: testenv.Identity(t), Dial: dial, Logger: quiet})
		require.NoError(t, err)
		defer c.Close()
		require.Equal(t, 1, n.Server().Stats().Sessions)
		dead.Store(true)
		time.Sleep(2 * time.Minute)
		require.Zero(t, n.Server().Stats().Sessions)
	})
}

func TestOwnConnectionsNeedADialect(t *testing.T) {
	n, l := start(t, Config{}), pipe.Listen()
	require.ErrorContains(t, n.Serve(l, "mailbox"), "Node.Handler")
	_, err := l.Accept()
	require.ErrorIs(t, err, net.ErrClosed)

	_, err = client.New(testContext(t), &client.Config{Identity: testenv.Identity(t), Dial: n.Dialer("Brep"), Logger: quiet})
	require.ErrorContains(t, err, "brep, json or blind")
}

func TestOwnConnectionsKeepTheValuesOfTheirContext(t *testing.T) {
	type userKey struct{}
	ownConnections(t, func(t *testing.T, dialer func(*Node, string) transport.Dialer) {
		seen := make(chan any, 1)
		claim := func(ctx context.Context, _ relay.ClaimInfo) (relay.Grant, error) {
			seen <- ctx.Value(userKey{})
			return relay.Grant{}, ctx.Err()
		}
		dial := dialer(start(t, Config{Policy: relay.Policy{Claim: claim}}), "brep")
		dialAsAlice := func(ctx context.Context) (transport.Conn, error) {
			ctx, cancel := context.WithCancel(context.WithValue(ctx, userKey{}, "alice"))
			defer cancel()
			return dial(ctx)
		}
		c, err := client.New(testContext(t), &client.Config{Identity: testenv.Identity(t), Dial: dialAsAlice, Logger: quiet})
		require.NoError(t, err)
		defer c.Close()
		require.Equal(t, "alice", <-seen)
	})
}
