package clustered

import (
	"context"
	"math/rand/v2"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/cluster/clustertest"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/dialect/brep"
	"github.com/sotto-relay/sotto/transport"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// A balancer connects brep clients to random nodes.
type balancer struct {
	nodes   []*node
	dialect brep.Dialect
	rnd     *rand.Rand

	mu    sync.Mutex
	conns []transport.Conn
}

func (b *balancer) dial(context.Context) (transport.Conn, error) {
	conn := b.nodes[b.rnd.IntN(len(b.nodes))].Dial(b.dialect)
	b.mu.Lock()
	defer b.mu.Unlock()
	b.conns = append(b.conns, conn)
	return conn, nil
}

// cut closes the connection that was made n before the newest.
func (b *balancer) cut(n int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	_ = b.conns[len(b.conns)-1-n].Close(transport.CloseNormal, "")
}

// Real clients write to each other in a ring while their connections are cut and their nodes stall and
// fail. No client may end, and each letter must arrive once and in order.
func TestRandomFaults(t *testing.T) {
	testenv.Medium(t)
	rnd := testenv.Rand(t)
	t.Parallel()
	const users, letters, faults = 4, 300, 25
	db := clustertest.New()
	r := &rig{T: t, limits: relay.MaxLimits(), open: func() cluster.Cluster { return db.Node() }}
	lb := &balancer{nodes: []*node{r.node(), r.node(), r.node()}, dialect: brep.Dialect{Identity: testenv.Identity(t)}, rnd: rnd}
	ctx, cancel := context.WithTimeout(t.Context(), 2*timeout)
	defer cancel()
	var running sync.WaitGroup
	defer running.Wait()

	var ids [users]*crypto.Identity
	for i := range ids {
		ids[i] = testenv.Identity(t)
	}
	for i, id := range ids {
		c, err := client.New(ctx, &client.Config{
			Identity: id, Dial: lb.dial, Logger: quiet, Visible: true, BackoffMin: time.Millisecond, BackoffMax: 5 * time.Millisecond,
			AcceptUnsealed: true,
		})
		require.NoError(t, err)
		t.Cleanup(func() { _ = c.Close() })
		running.Go(func() {
			for n := range letters {
				_, err := c.Send(ctx, ids[(i+1)%users].Public(), client.Text(strconv.Itoa(n)), client.Clear(), client.NoWait())
				if !assert.NoError(t, err) {
					return
				}
				time.Sleep(2 * time.Millisecond)
			}
		})
		running.Go(func() {
			n := 0
			for letter, err := range c.Messages(ctx) {
				if !assert.NoError(t, err) || !assert.Equal(t, strconv.Itoa(n), string(letter.Data)) {
					return
				}
				if n++; n == letters {
					return
				}
			}
		})
	}

	for range faults {
		node := lb.nodes[rnd.IntN(len(lb.nodes))].memory()
		node.Pause()
		time.Sleep(testenv.RandDuration(rnd, 20*time.Millisecond))
		if rnd.IntN(2) == 0 {
			node.Disconnect()
			node.Reconnect()
		} else {
			lb.cut(rnd.IntN(users))
			time.Sleep(testenv.RandDuration(rnd, 20*time.Millisecond))
			node.Resume()
		}
		time.Sleep(testenv.RandDuration(rnd, 20*time.Millisecond))
	}
}
