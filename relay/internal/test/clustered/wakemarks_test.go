package clustered

import (
	"context"
	"strconv"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/relay"
)

func TestWakeOnceAcrossNodes(t *testing.T) {
	everywhere(t, func(r *rig) {
		var calls, others atomic.Int32
		r.wake = func(_ context.Context, a relay.Address) error {
			if a.Name == "bob" {
				calls.Add(1)
			} else {
				others.Add(1)
			}
			return nil
		}
		nodes := []*node{r.node(), r.node(), r.node()}
		sent := 0
		// Each node stores a message for bob. Its check is due before that of the next address.
		sendEverywhere := func() {
			for _, n := range nodes {
				sent++
				for _, to := range []string{"bob", strconv.Itoa(sent)} {
					_, err := n.Deliver(r.Context(), r.dialect, message(to, strconv.Itoa(sent)))
					require.NoError(r, err)
				}
			}
			r.eventually("the checks have run", func() bool { return int(others.Load()) == sent })
		}
		expectCalls := func(want int32) {
			r.Helper()
			r.eventually("bob is woken", func() bool { return calls.Load() >= want })
			require.Equal(r, want, calls.Load())
		}
		sendEverywhere()
		sendEverywhere()
		expectCalls(1)

		newcomer := r.node() // which has not heard of the mark, but must clear it
		newcomer.login("bob")
		r.eventually("bob has his mail", func() bool { return nodes[0].stored("bob") == 0 })
		require.NoError(r, newcomer.Shutdown(r.Context())) // so that the next call cannot be its own
		r.eventually("bob has left", func() bool { return !nodes[0].Online(address("bob")) })
		sendEverywhere()
		for _, n := range nodes {
			require.NoError(r, n.Shutdown(r.Context())) // which waits for the calls that are due
		}
		expectCalls(2)
	})
}
