package connection_test

import (
	"context"
	"log/slog"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/handshake"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/protocol"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/dialect/brep"
	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/pipe"
)

// distantRelay starts a relay that takes the given time to reach.
func distantRelay(t *testing.T, seed byte, delay time.Duration) (client.Relay, *relay.Server) {
	id, network := testenv.NumberedIdentity(seed), pipe.Listen()
	srv := &relay.Server{Inbox: inbox.NewMemory(nil), Logger: slog.New(slog.DiscardHandler)}
	go srv.Serve(network, brep.Dialect{Identity: id})
	t.Cleanup(func() { _ = srv.Close() })
	dial := func(ctx context.Context) (transport.Conn, error) {
		select {
		case <-time.After(delay):
			return network.Dial(ctx)
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
	return client.Relay{Address: id.Public().String(), Key: new(id.Public()), Dial: dial}, srv
}

// chooseAmong starts a Client and returns the keys of the relays at which it logs in.
func chooseAmong(t *testing.T, relays ...client.Relay) (*client.Client, <-chan crypto.PublicKey, error) {
	logins := make(chan crypto.PublicKey, 10)
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	c, err := client.New(ctx, &client.Config{
		Identity: testenv.NumberedIdentity(1), Relays: relays, Logger: slog.New(slog.DiscardHandler),
		Trace: &client.Trace{Connected: func(r handshake.Relay) { logins <- r.Key }},
	})
	if err == nil {
		t.Cleanup(func() { _ = c.Close() })
	}
	return c, logins, err
}

func nextText(t *testing.T, c *client.Client) string {
	ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
	defer cancel()
	for l, err := range c.Messages(ctx) {
		require.NoError(t, err)
		return l.Text()
	}
	return ""
}

func TestFailoverPrefersFastest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		unreachable, _ := distantRelay(t, 10, time.Hour)
		slow, _ := distantRelay(t, 11, 900*time.Millisecond)
		second, _ := distantRelay(t, 12, 200*time.Millisecond)
		fastest, server := distantRelay(t, 13, 20*time.Millisecond)
		c, logins, err := chooseAmong(t, unreachable, slow, second, fastest)
		require.NoError(t, err)
		assert.Equal(t, *fastest.Key, <-logins)

		require.NoError(t, server.Close())
		_, err = c.Send(t.Context(), c.Key(), client.Text("sent during the outage"), client.NoWait())
		require.NoError(t, err)
		assert.Equal(t, "sent during the outage", nextText(t, c))
		assert.Equal(t, *second.Key, <-logins)
		assert.Empty(t, logins)
	})
}

func TestFailoverPastWrongKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		impostor, _ := distantRelay(t, 10, 0)
		good, _ := distantRelay(t, 11, time.Second)
		impostor.Key = new(testenv.NumberedIdentity(12).Public())
		_, logins, err := chooseAmong(t, impostor, good)
		require.NoError(t, err)
		assert.Equal(t, *good.Key, <-logins)

		good.Key = impostor.Key
		_, _, err = chooseAmong(t, impostor, good)
		assert.ErrorAs(t, err, new(*handshake.KeyMismatchError))
		assert.NotErrorIs(t, err, context.DeadlineExceeded)

		_, _, err = chooseAmong(t, good, good)
		assert.ErrorContains(t, err, "Relays[1]")
	})
}

func TestErrorNamesTheRelayThatIsDownToo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		impostor, _ := distantRelay(t, 10, time.Millisecond)
		impostor.Key = new(testenv.NumberedIdentity(12).Public())
		down := client.Relay{Address: "down", Dial: func(context.Context) (transport.Conn, error) { return nil, net.ErrClosed }}
		_, _, err := chooseAmong(t, impostor, down)
		assert.ErrorAs(t, err, new(*handshake.KeyMismatchError))
		assert.ErrorContains(t, err, impostor.Address)
		assert.ErrorContains(t, err, `relay "down"`)
	})
}

// A refusal long ago is no reason to give up without trying that relay again.
func TestFailoverToRepairedRelay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		repaired, _ := distantRelay(t, 10, time.Second)
		broken, server := distantRelay(t, 11, 100*time.Millisecond)
		impostor, _ := distantRelay(t, 12, 0)
		change := time.Now().Add(time.Hour)
		changing := func(before, after transport.Dialer) transport.Dialer {
			return func(ctx context.Context) (transport.Conn, error) {
				if time.Now().Before(change) {
					return before(ctx)
				}
				return after(ctx)
			}
		}
		repaired.Dial, broken.Dial = changing(impostor.Dial, repaired.Dial), changing(broken.Dial, impostor.Dial)
		c, logins, err := chooseAmong(t, repaired, broken)
		require.NoError(t, err)
		require.Equal(t, *broken.Key, <-logins)
		time.Sleep(time.Hour)
		require.NoError(t, server.Close())
		time.Sleep(time.Minute)
		require.NoError(t, c.Err())
		assert.Equal(t, *repaired.Key, <-logins)
	})
}

// An outdatedConn lowers the protocol number in the relay's challenge.
type outdatedConn struct{ transport.Conn }

func (c outdatedConn) Read() (transport.Kind, []byte, error) {
	kind, msg, err := c.Conn.Read()
	if f, err := frame.DecodeBrep(msg); err == nil && f.Type == frame.TypeHandshake && len(f.Payload) == 32 {
		msg[frame.BrepHeaderSize+7] = protocol.Number - 1
	}
	return kind, msg, err
}

// outdated returns a relay that seems to be from an older release.
func outdated(r client.Relay) client.Relay {
	dial := r.Dial
	r.Dial = func(ctx context.Context) (transport.Conn, error) {
		conn, err := dial(ctx)
		if err != nil {
			return nil, err
		}
		return outdatedConn{conn}, nil
	}
	return r
}

func TestFailoverPastARelayThatIsTooOld(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		near, _ := distantRelay(t, 101, time.Millisecond)
		far, _ := distantRelay(t, 102, 100*time.Millisecond)
		_, logins, err := chooseAmong(t, outdated(near), far)
		require.NoError(t, err)
		require.Equal(t, *far.Key, <-logins)

		_, _, err = chooseAmong(t, outdated(near), outdated(far))
		require.ErrorIs(t, err, protocol.ErrOlder)
	})
}
