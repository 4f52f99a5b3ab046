package clustertest_test

import (
	"context"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/cluster/clustertest"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/inbox/inboxtest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func join(t *testing.T, n *clustertest.Node) cluster.Member {
	t.Helper()
	m, err := n.Join(t.Context())
	require.NoError(t, err)
	t.Cleanup(m.Leave)
	return m
}

func TestStores(t *testing.T) {
	joined := func(t *testing.T) *clustertest.Node {
		n := clustertest.New().Node()
		join(t, n)
		return n
	}
	inboxtest.TestStore(t, func(t *testing.T) inbox.Store { return joined(t).Inbox() }, &inboxtest.Options{SenderBytes: true, Turns: true})
	inboxtest.TestState(t, func(t *testing.T) inbox.State { return joined(t).State() }, nil)
	assert.True(t, inbox.IsDurable(joined(t).Inbox(), false))
}

func TestPause(t *testing.T) {
	for name, want := range map[string]error{"resume": nil, "disconnect": cluster.ErrUnavailable} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				db := clustertest.New()
				n := db.Node()
				m, other := join(t, n), join(t, db.Node())
				n.Pause()
				require.NoError(t, other.Publish([]byte("x"), nil))
				results := make(chan error, 4)
				go func() { _, err := m.Receive(); results <- err }()
				go func() { results <- m.Publish([]byte("y"), nil) }()
				go func() { results <- n.State().Put(t.Context(), "b", "k", nil) }()
				n.Inbox().Put(t.Context(), &inbox.Entry{}, inbox.Quota{}, func(r inbox.Result) { results <- r.Err })

				ctx, cancel := context.WithCancel(t.Context())
				go func() { synctest.Wait(); cancel() }()
				_, _, err := n.State().Get(ctx, "b", "k")
				require.ErrorIs(t, err, context.Canceled)
				require.Empty(t, results)

				if want == nil {
					n.Resume()
				} else {
					n.Disconnect()
					_, err := n.Join(t.Context())
					require.ErrorIs(t, err, cluster.ErrUnavailable)
					n.Reconnect()
					join(t, n) // the waiting calls do not carry over to this membership
				}
				for range cap(results) {
					assert.ErrorIs(t, <-results, want)
				}
			})
		})
	}
}

func TestMemberThatDoesNotReceiveIsEvicted(t *testing.T) {
	db := clustertest.New()
	m, slow := join(t, db.Node()), join(t, db.Node())
	payload := make([]byte, 1<<20)
	for range 300 {
		require.NoError(t, m.Publish(payload, nil))
		e, err := m.Receive()
		require.NoError(t, err)
		if e.Gone {
			assert.Equal(t, slow.ID(), e.From)
			return
		}
	}
	t.Fatal("the queue is not bounded")
}

func TestConformance(t *testing.T) {
	clustertest.Run(t, func(*testing.T) clustertest.Backend {
		db := clustertest.New()
		return clustertest.Backend{
			Node: func() cluster.Cluster { return db.Node() },
			Break: func(c cluster.Cluster, _ cluster.NodeID) {
				c.(*clustertest.Node).Disconnect()
				c.(*clustertest.Node).Reconnect()
			},
		}
	})
}
