package clustered

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/internal/membership"
	"github.com/stretchr/testify/require"
)

// FuzzOtherNode checks that a node survives any event and any row of another.
func FuzzOtherNode(f *testing.F) {
	message := membership.Body{}.Address(address("bob")).Address(address("alice")).ID(id("id")).Uint(0).Uint(0).Uint(2)
	for kind := range 21 {
		f.Add(uint8(kind), []byte(message))
	}
	f.Fuzz(func(t *testing.T, kind uint8, body []byte) {
		inMemory(t, func(r *rig) {
			a := r.node()
			other, err := r.open().Join(r.Context())
			require.NoError(r, err)
			defer other.Leave()
			for _, kind := range []cluster.Kind{cluster.Sessions, membership.SetGroup, membership.SetGame} {
				require.NoError(r, other.Update(cluster.Set{Kind: kind, Name: address("set")}, func([]cluster.Row, time.Time) cluster.Change {
					return cluster.Change{Put: []cluster.Row{{Node: other.ID(), Value: body}}}
				}))
			}
			a.login("bob").subscribe("#").do(func(p *relay.Port) {
				p.Online(address("set"))
				_ = p.JoinWatching(address("set"), nil)
				_ = p.Match(address("set"))
			})
			require.NoError(r, other.Publish(membership.Record{Kind: membership.Kind(kind), Body: body, Data: body}.Payload(), nil))
			require.NoError(r, other.Publish(append([]byte{1, 1}, body...), nil))
			synctest.Wait()

			carol := a.login("a name that the fuzzer does not guess")
			carol.send("a name that the fuzzer does not guess either", "hello")
			carol.expect("hello: queued")
		})
	})
}
