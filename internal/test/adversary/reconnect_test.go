//go:build long || medium

package adversary

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/dialect/blind"
	"github.com/sotto-relay/sotto/relay/dialect/jsonmsg"
	"github.com/sotto-relay/sotto/relay/relaytest"
	"github.com/sotto-relay/sotto/transport"
)

// Clients report a hopeless address at once, but keep trying once they have been connected.
func TestDialErrors(t *testing.T) {
	for _, want := range []error{transport.ErrInvalidAddress, transport.ErrRejected} {
		bubble(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
			defer cancel()
			r, n := newRig(t), relaytest.NewNetwork(t, 1)
			everyOther := func(d relay.Dialect) transport.Dialer {
				calls := 0
				return func(context.Context) (transport.Conn, error) {
					if calls++; calls%2 == 1 {
						return nil, want
					}
					return n.Conn(r.server.Dial(d)), nil
				}
			}
			b := blind.NewClient(blind.ClientConfig{Dial: everyOther(blind.Dialect{})})
			defer b.Close()
			_, err := b.Receive(ctx)
			require.ErrorIs(t, err, want)
			for range 2 {
				e, _ := b.Receive(ctx)
				require.True(t, e.Connected)
				n.Cut()
			}

			dial, o := everyOther(jsonmsg.Dialect{}), &jsonmsg.ClientOptions{Address: "ann", Reconnect: true}
			_, err = jsonmsg.Connect(ctx, dial, o)
			require.ErrorIs(t, err, want)
			j, err := jsonmsg.Connect(ctx, dial, o)
			require.NoError(t, err)
			defer j.Close()
			n.Cut()
			_, err = j.Join(ctx, "room")
			assert.NoError(t, err)
		})
	}
}

func TestLateJSONRegistrationIsRetried(t *testing.T) {
	for name, delay := range map[string]time.Duration{"proof": 15 * time.Second, "registration": 70 * time.Second} {
		t.Run(name, func(t *testing.T) {
			bubble(t, func(t *testing.T) {
				r, n := newRig(t), relaytest.NewNetwork(t, 1)
				n.Set(relaytest.Faults{Delay: delay}, relaytest.Faults{})
				time.AfterFunc(2*time.Minute, func() { n.Set(relaytest.Faults{}, relaytest.Faults{}) })
				key, err := crypto.GenerateX25519()
				require.NoError(t, err)
				c, err := jsonmsg.Connect(t.Context(), func(context.Context) (transport.Conn, error) {
					return n.Conn(r.server.Dial(jsonmsg.Dialect{Identity: r.dialect.Identity})), nil
				}, &jsonmsg.ClientOptions{Key: key, Prove: true, Reconnect: true, RegisterTimeout: time.Hour})
				require.NoError(t, err)
				assert.NoError(t, c.Close())
			})
		})
	}
}
