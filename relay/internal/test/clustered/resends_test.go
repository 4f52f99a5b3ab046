package clustered

import (
	"testing"

	"github.com/sotto-relay/sotto/relay"
	"github.com/stretchr/testify/require"
)

func TestResendThroughNewNodeKeepsNewerValue(t *testing.T) {
	everywhere(t, func(r *rig) {
		loginAlice := func(n *node) *peer {
			p := n.dial()
			p.must(func(port *relay.Port) error { return port.Claim(relay.Claim{Address: relay.KeyAddress([32]byte{1})}) })
			return p
		}
		a := r.node()
		alice := loginAlice(a)
		require.NoError(r, alice.publish("t", "first", relay.RetainValue))
		require.NoError(r, alice.publish("t", "second", relay.RetainValue))
		require.NoError(r, a.login("bob").publish("t", "newer", relay.RetainValue))
		require.NoError(r, a.Close())

		b := r.node()
		alice = loginAlice(b)
		require.NoError(r, alice.publish("t", "first", relay.RetainValue))
		require.NoError(r, alice.publish("t", "second", relay.RetainValue))
		b.login("carol").subscribe("t").expect("retained newer")
	})
}
