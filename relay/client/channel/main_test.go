package channel_test

import (
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/channel"
	"github.com/sotto-relay/sotto/relay/relaytest"
)

func TestMain(m *testing.M) { testenv.Main(m) }

// A rig is a relay in memory, with a Mux for Alice and one for Bob.
type rig struct {
	*relaytest.Pair
	alice, bob *channel.Mux
}

func newRig(t *testing.T, pair *relaytest.PairOptions, o *channel.Options) *rig {
	p := relaytest.NewPair(t, pair)
	return &rig{Pair: p, alice: newMux(t, p.Alice, o), bob: newMux(t, p.Bob, o)}
}

func newMux(t *testing.T, p *relaytest.Peer, o *channel.Options) *channel.Mux {
	m := channel.New(p.Client, o)
	t.Cleanup(func() { m.Close() })
	return m
}

func acceptUnsealed(c *client.Config) { c.AcceptUnsealed = true }

// inRig runs test in a synctest bubble, at default settings.
func inRig(t *testing.T, test func(*testing.T, *rig)) {
	synctest.Test(t, func(t *testing.T) { test(t, newRig(t, nil, nil)) })
}

// listen has Bob listen for Alice.
func (r *rig) listen(t *testing.T, service string) *channel.Listener {
	l, err := r.bob.Listen(t.Context(), service, channel.Allow(r.Alice.Key()))
	require.NoError(t, err)
	return l
}

// connect returns both ends of a channel from Alice to Bob.
func (r *rig) connect(t *testing.T) (a, b *channel.Channel) {
	l := r.listen(t, "test")
	defer l.Close()
	a, err := r.alice.Dial(t.Context(), r.Bob.Key(), "test")
	require.NoError(t, err)
	b, err = l.Accept(t.Context())
	require.NoError(t, err)
	return a, b
}

func send(t *testing.T, c *channel.Channel, text string) {
	t.Helper()
	require.NoError(t, c.Send(t.Context(), []byte(text)))
}

func expect(t *testing.T, c *channel.Channel, text string) {
	t.Helper()
	message, err := c.Receive(t.Context())
	require.NoError(t, err)
	require.Equal(t, text, string(message))
}

func expectError(t *testing.T, c *channel.Channel, want error) {
	t.Helper()
	_, err := c.Receive(t.Context())
	require.ErrorIs(t, err, want)
}
