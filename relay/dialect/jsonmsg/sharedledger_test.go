package jsonmsg

import (
	"context"
	"encoding/json"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cluster/clustertest"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/transport/udp"
)

// A slowNode is a node of a cluster whose writes to the State take a while, so that races show.
type slowNode struct {
	*clustertest.Node
	writes atomic.Int32
}

func (n *slowNode) State() inbox.State { return slowWrites{n.Node.State(), n} }

type slowWrites struct {
	inbox.State
	node *slowNode
}

func (s slowWrites) Put(ctx context.Context, bucket, key string, value []byte) error {
	s.node.writes.Add(1)
	time.Sleep(10 * time.Millisecond)
	return s.State.Put(ctx, bucket, key, value)
}

// twoNodes returns two relays of one cluster. set may be nil.
func twoNodes(t *testing.T, set func(*rig)) (a, b *rig) {
	db := clustertest.New()
	node := func() *rig {
		r := newRig(t, set)
		r.server.Inbox, r.server.Cluster = nil, &slowNode{Node: db.Node()}
		require.NoError(t, r.server.Ready())
		return r
	}
	return node(), node()
}

func registerKey(addr, pub string) string {
	return `{"t":"register","addr":"` + addr + `","pubkey":"` + pub + `"}`
}

func TestAliasHasOneOwnerAcrossNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const won, lost = `{"t":"registered","addr":"alice","queued":0}`, `{"t":"error","msg":"alias bound to a different key"}`
		a, b := twoNodes(t, nil)
		_, first := holder(t, 1)
		_, second := holder(t, 2)
		a.peer("first").say(registerKey("alice", first))
		synctest.Wait() // the binding is being written
		b.peer("second").say(registerKey("alice", second))
		require.Equal(t, won, a.peer("first").hear())
		require.Equal(t, lost, b.peer("second").hear())

		b.peer("second").say(`{"t":"register","addr":"alice"}`)
		require.Equal(t, lost, b.peer("second").hear())
		b.peer("moved").say(registerKey("alice", first))
		require.Equal(t, won, b.peer("moved").hear())
		require.Zero(t, b.server.Cluster.(*slowNode).writes.Load())
	})
}

func TestProvenKeyNeedsProofOnEveryNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := twoNodes(t, withProofs)
		key, pub := holder(t, 1)
		owner, other := a.peer("owner"), b.peer("other")
		owner.say(`{"t":"register","pubkey":"` + pub + `","prove":true}`)
		owner.say(proofOf(owner.open(key).plain[52:]))
		require.Contains(t, owner.hear(), `"registered"`)
		other.say(registerKey("alice", pub))
		require.Contains(t, other.hear(), `"challenge"`)
	})
}

func TestAliasesAreRecounted(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := twoNodes(t, func(r *rig) { r.Aliases = 3 })
		_, pub := holder(t, 1)
		register := func(r *rig, name string) string {
			r.peer(name).say(registerKey(name, pub))
			return r.peer(name).hear()
		}
		require.Contains(t, register(a, "one"), `"registered"`)
		require.Contains(t, register(b, "two"), `"registered"`)
		require.Contains(t, register(b, "three"), `"registered"`)
		require.Contains(t, register(b, "four"), "storage full")
		time.Sleep(recountInterval)
		require.Contains(t, register(a, "five"), "storage full")
	})
}

// TestDatagramsInACluster checks that a token is valid on one node only, and that the listener goes
// on answering while a registration waits for the database.
func TestDatagramsInACluster(t *testing.T) {
	a, b := twoNodes(t, nil)
	listen := func(r *rig) (*udp.Listener, net.Conn) {
		socket, err := net.ListenPacket("udp", "127.0.0.1:0")
		require.NoError(t, err)
		l := udp.NewListener([]net.PacketConn{socket}, &udp.Options{Demux: Demux, Answer: Answer(r.server.Load)})
		go func() { _ = r.server.Serve(l, r.Dialect) }()
		c, err := net.Dial("udp", socket.LocalAddr().String())
		require.NoError(t, err)
		t.Cleanup(func() { _ = c.Close() })
		require.NoError(t, c.SetDeadline(time.Now().Add(30*time.Second)))
		return l, c
	}
	say := func(c net.Conn, msg string) {
		_, err := c.Write([]byte(msg))
		require.NoError(t, err)
	}
	hear := func(c net.Conn) string {
		buf := make([]byte, 1024)
		n, err := c.Read(buf)
		require.NoError(t, err)
		return string(buf[:n])
	}
	_, toA := listen(a)
	listenerB, toB := listen(b)
	const capabilities = `{"t":"capabilities","padding":"so that the answer is no amplification"}`

	database := a.server.Cluster.(*slowNode)
	database.Pause()
	say(toA, `{"t":"register","addr":"dev"}`)
	say(toA, capabilities)
	require.Contains(t, hear(toA), "load_tier")
	database.Resume()
	var registered struct{ Token string }
	require.NoError(t, json.Unmarshal([]byte(hear(toA)), &registered))

	request := `{"t":"leave_room","room":"r","from_addr":"dev","token":"` + registered.Token + `"}`
	say(toA, request)
	require.Equal(t, left, hear(toA))
	say(toB, request)
	say(toB, capabilities)
	require.Contains(t, hear(toB), "load_tier")
	stats := listenerB.Stats()
	require.EqualValues(t, 1, stats.WrongPair+stats.Unanswered)
}
