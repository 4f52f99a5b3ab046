package node

import (
	"context"
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/mesh"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/dialect/brep"
	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/pipe"
)

// loginByHand logs in through a dialect that the node has not configured.
func loginByHand(t *testing.T, n *Node, d relay.Dialect) *client.Client {
	dial := func(context.Context) (transport.Conn, error) { return n.Server().Dial(d), nil }
	c, err := client.New(t.Context(), &client.Config{Identity: testenv.Identity(t), Dial: dial, Logger: quiet})
	require.NoError(t, err)
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func assertOnlySealedArrives(t *testing.T, from, to *client.Client) {
	for _, unencrypted := range []client.SendOption{client.Clear(), client.Signed()} {
		_, err := from.Send(t.Context(), to.Key(), client.Text("readable"), unencrypted)
		var refused *client.RefusedError
		require.ErrorAs(t, err, &refused)
		assert.Equal(t, frame.CodeDenied, refused.Code)
	}
	_, err := from.Send(t.Context(), to.Key(), client.Text("sealed"))
	require.NoError(t, err)
	for letter, err := range to.Messages(t.Context()) {
		require.NoError(t, err)
		assert.Equal(t, "sealed", letter.Text())
		break
	}
}

func TestSealedOnlyHoldsForDialectBuiltByHand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		id := testenv.Identity(t)
		n := start(t, Config{Identity: id, SealedOnly: true})
		plain := brep.Dialect{Identity: id}
		wrapped := struct{ relay.Dialect }{plain}
		assertOnlySealedArrives(t, loginByHand(t, n, plain), loginByHand(t, n, plain))
		assertOnlySealedArrives(t, loginByHand(t, n, wrapped), loginByHand(t, n, wrapped))
	})
}

func TestSealedOnlyHoldsForLinkAcceptedByHand(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log logBuffer
		oakID, elmID := testenv.Identity(t), testenv.Identity(t)
		admitsElm := &mesh.Config{Admission: mesh.Closed{elmID.Public()}}
		oak := start(t, Config{Identity: oakID, SealedOnly: true, Logger: log.logger(), Mesh: admitsElm})
		oakDialect := brep.Dialect{Identity: oakID, Mesh: oak.Mesh()}
		elm := start(t, Config{Identity: elmID, Mesh: &mesh.Config{
			Peers: []mesh.Peer{{Address: "ws://oak.test", Key: new(oakID.Public())}},
			Dial: func(context.Context, string, *net.Dialer) (transport.Conn, error) {
				return oak.Server().Dial(oakDialect), nil
			},
		}})
		time.Sleep(time.Minute)
		require.EqualValues(t, 1, oak.Mesh().Stats().Links)

		ann, bob := loginByHand(t, elm, brep.Dialect{Identity: elmID, Mesh: elm.Mesh()}), loginByHand(t, oak, oakDialect)
		time.Sleep(time.Second)
		assertOnlySealedArrives(t, ann, bob)
		assert.NotContains(t, log.String(), "disagree")
	})
}

// portDialect gives its Port to a function, and then ends the connection.
type portDialect struct {
	relay.Dialect
	use func(*relay.Port)
}

var errPortUsed = errors.New("the test is done with this port")

func (d portDialect) NewSession(p *relay.Port) (relay.Session, error) {
	d.use(p)
	return nil, errPortUsed
}

// A program's own dialect, or its own brep.Mesh, has no setting that the node could correct.
func TestSealedOnlyHoldsForEveryWayIn(t *testing.T) {
	throughPort := func(method func(*relay.Port, *relay.Message) relay.Outcome) func(*relay.Server, *relay.Message) relay.Outcome {
		return func(s *relay.Server, m *relay.Message) (o relay.Outcome) {
			_, conn := pipe.New()
			d := portDialect{brep.Dialect{}, func(p *relay.Port) { o = method(p, m) }}
			require.ErrorIs(t, s.ServeConn(t.Context(), conn, d), errPortUsed)
			return o
		}
	}
	ways := map[string]func(*relay.Server, *relay.Message) relay.Outcome{
		"Port.Send":   throughPort((*relay.Port).Send),
		"Port.Arrive": throughPort((*relay.Port).Arrive),
		"Port.Keep":   throughPort((*relay.Port).Keep),
		"Request.Send": func(s *relay.Server, m *relay.Message) relay.Outcome {
			r, err := s.BeginRequest(t.Context(), brep.Dialect{}, &net.TCPAddr{}, func(any) any { return nil })
			require.NoError(t, err)
			o, err := r.Send(t.Context(), m)
			require.NoError(t, err)
			return o
		},
	}
	letter := func(typ frame.Type) *relay.Message {
		to := crypto.PublicKey{2}
		f := frame.Brep{Type: typ, Sender: [32]byte{1}, Payload: to[:]}
		return &relay.Message{To: relay.KeyAddress(to), From: relay.KeyAddress(f.Sender), Data: f.Append(nil)}
	}
	strict, lenient := start(t, Config{SealedOnly: true}).Server(), start(t, Config{}).Server()
	for name, send := range ways {
		assert.Equal(t, relay.CodeDenied, send(strict, letter(frame.TypeData)).Code, name)
		assert.Equal(t, relay.CodeDenied, send(strict, letter(frame.TypeSignedData)).Code, name)
		assert.NotEqual(t, relay.CodeDenied, send(strict, letter(frame.TypeEncryptedData)).Code, name)
		assert.NotEqual(t, relay.CodeDenied, send(lenient, letter(frame.TypeData)).Code, name)
	}

	o, err := strict.Deliver(t.Context(), brep.Dialect{}, letter(frame.TypeData))
	require.NoError(t, err)
	assert.Equal(t, relay.Stored, o.Status, "the program's own messages are exempt")
}
