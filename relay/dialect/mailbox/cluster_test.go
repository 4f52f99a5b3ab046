package mailbox

import (
	"bytes"
	"context"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cluster/clustertest"
	"github.com/sotto-relay/sotto/inbox"
)

// A testNode is a node of a cluster whose writes to the State take a while, so that races show.
type testNode struct {
	*clustertest.Node
	failWrites atomic.Bool
}

func (n *testNode) State() inbox.State { return testNodeState{n.Node.State(), n} }

type testNodeState struct {
	inbox.State
	node *testNode
}

func (s testNodeState) Put(ctx context.Context, bucket, key string, value []byte) error {
	if s.node.failWrites.Load() {
		return errTest
	}
	time.Sleep(10 * time.Millisecond)
	return s.State.Put(ctx, bucket, key, value)
}

// inCluster runs f in a bubble. Each call of join starts a node. set may be nil.
func inCluster(t *testing.T, set func(*rig), f func(t *testing.T, join func() *rig)) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)))
		t.Cleanup(func() { time.Sleep(time.Second) })
		db := clustertest.New()
		f(t, func() *rig {
			return newRig(t, func(r *rig) {
				r.server.Inbox, r.server.Cluster = nil, &testNode{Node: db.Node()}
				if set != nil {
					set(r)
				}
			})
		})
	})
}

func (r *rig) node() *testNode { return r.server.Cluster.(*testNode) }

// nonceFetch returns a function that makes the same request of Bob's at any relay.
func (r *rig) nonceFetch(nonce byte) func(*rig) reply {
	header := authorization(r.bob, *r.Relay, "GET", "/relay/fetch", "", time.Now(), bytes.Repeat([]byte{nonce}, nonceSize))
	return func(r *rig) reply { return r.do("GET", "/relay/fetch", "", "Authorization", header) }
}

// stampFetch is like nonceFetch, with a signature of version 1.
func (r *rig) stampFetch() func(*rig) reply {
	target := "/relay/fetch" + query(r.bob, time.Now())
	return func(r *rig) reply { return r.do("GET", target, "") }
}

func (r *rig) records(bucket string) (n int) {
	for _, err := range r.server.State.Range(r.t.Context(), bucket+".shared-v1", "") {
		require.NoError(r.t, err)
		n++
	}
	return n
}

func TestProofCountsOnceAcrossNodes(t *testing.T) {
	inCluster(t, nil, func(t *testing.T, join func() *rig) {
		nodes := []*rig{join(), join(), join()}
		for _, request := range []func(*rig) reply{nodes[0].nonceFetch(1), nodes[0].stampFetch()} {
			var wg sync.WaitGroup
			statuses := make([]int, len(nodes))
			for i, r := range nodes {
				wg.Go(func() { statuses[i] = request(r).status })
			}
			wg.Wait()
			assert.ElementsMatch(t, []int{200, 401, 401}, statuses)
			request(join()).requireRefused(t, http.StatusUnauthorized)
		}
	})
}

func TestAbandonedPollMayBeRepeatedElsewhere(t *testing.T) {
	inCluster(t, nil, func(t *testing.T, join func() *rig) {
		a, b := join(), join()
		target := "/relay/fetch" + query(a.bob, time.Now()) + "&wait=60"
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := a.try(ctx, "GET", target, "")
		require.Error(t, err)
		synctest.Wait()

		start := time.Now()
		var storing sync.WaitGroup
		defer storing.Wait()
		storing.Go(func() {
			time.Sleep(time.Second)
			a.store(a.alice, a.bob.Public(), "hello")
		})
		items, _ := b.do("GET", target, "").list(t)
		assert.Equal(t, []string{"hello"}, blobs(items))
		assert.Less(t, time.Since(start), 2*time.Second, "the poll was woken from the other node")
	})
}

func TestLeasesAcrossNodes(t *testing.T) {
	inCluster(t, nil, func(t *testing.T, join func() *rig) {
		a, b := join(), join()
		bob := a.bob.Public()
		a.mustStore(a.alice, bob, "one", "two", "three")
		var wg sync.WaitGroup
		var got [2][]item
		for i, r := range []*rig{a, b} {
			target := "/relay/fetch" + query(r.bob, time.Now().Add(time.Duration(i)*time.Second)) + "&lease=60"
			wg.Go(func() { got[i], _ = r.do("GET", target, "").list(t) })
		}
		wg.Wait()
		items := append(got[0], got[1]...)
		require.Equal(t, 3, len(items), "each blob is leased once")

		// An id outlives its node. An altered one, or one of another mailbox, is ignored.
		a.stop()
		b.stop()
		c := join()
		altered := strings.Repeat("0", 16) + items[2].ID[16:]
		require.Equal(t, http.StatusOK, c.ack(c.alice, items[2].ID).status)
		for range 2 {
			require.Equal(t, http.StatusOK, c.ack(c.bob, items[0].ID, items[1].ID, altered).status)
		}
		assert.Equal(t, 2, c.records(removedBucket))
		assert.Equal(t, []string{items[2].Blob}, c.pending(c.bob), "its lease ended with its node")
	})
}

func TestRepeatedStoreAcrossNodes(t *testing.T) {
	inCluster(t, nil, func(t *testing.T, join func() *rig) {
		a, b := join(), join()
		for _, r := range []*rig{a, b} {
			r.mustStore(r.alice, r.bob.Public(), "hello")
		}
		require.Len(t, a.fetch(a.bob, ""), 1)
		time.Sleep(time.Second)
		b.mustStore(b.alice, b.bob.Public(), "hello")
		require.Empty(t, b.pending(b.bob))
		time.Sleep(10 * time.Minute)
		b.mustStore(b.alice, b.bob.Public(), "hello")
		require.Len(t, b.pending(b.bob), 1)
	})
}

func TestStreamResumesOnAnotherNode(t *testing.T) {
	inCluster(t, nil, func(t *testing.T, join func() *rig) {
		a, b := join(), join()
		var wg sync.WaitGroup
		for _, r := range []*rig{a, b} { // both need the secret at once
			wg.Go(func() { r.store(r.alice, r.bob.Public(), "hello") })
		}
		wg.Wait()
		target := "/relay/stream" + query(a.bob, time.Now())
		token := a.eventSource(target, "")["id"]
		assert.Contains(t, b.eventSource(target, token)["data"], "hello")
	})
}

func TestClusterErrorsRefuseRequests(t *testing.T) {
	inCluster(t, nil, func(t *testing.T, join func() *rig) {
		r := join()
		r.mustStore(r.alice, r.bob.Public(), "hello")
		id := r.fetch(r.bob, "&lease=1")[0].ID
		time.Sleep(2 * time.Second)

		r.node().failWrites.Store(true)
		r.nonceFetch(1)(r).requireRefused(t, http.StatusServiceUnavailable)
		r.stampFetch()(r).requireRefused(t, http.StatusServiceUnavailable)
		r.ack(r.bob, id).requireRefused(t, http.StatusServiceUnavailable)
		r.node().failWrites.Store(false)

		r.node().Disconnect()
		synctest.Wait()
		r.store(r.alice, r.bob.Public(), "refused").requireRefused(t, http.StatusServiceUnavailable)
		r.node().Reconnect()
		time.Sleep(time.Minute)
		assert.Equal(t, []string{"hello"}, blobs(r.fetch(r.bob, "")))
	})
}

func TestSharedRecordsAreCountedAndDeleted(t *testing.T) {
	inCluster(t, func(r *rig) { r.PerKey = 3 }, func(t *testing.T, join func() *rig) {
		a, b := join(), join()
		for i, r := range []*rig{a, b, b} {
			require.Equal(t, http.StatusOK, r.nonceFetch(byte(i))(r).status)
		}
		scan := func(after time.Duration) {
			time.Sleep(after)
			a.fetch(a.alice, "")
			synctest.Wait()
		}
		scan(scanInterval)
		a.nonceFetch(3)(a).requireRefused(t, http.StatusTooManyRequests)
		scan(5*time.Minute + clockMargin + time.Second)
		assert.Equal(t, 1, a.records(usedBucket), "only that of the last request")
		assert.Equal(t, http.StatusOK, a.nonceFetch(3)(a).status)
	})
}

func TestImportedRecordsStillCount(t *testing.T) {
	inCluster(t, nil, func(t *testing.T, join func() *rig) {
		single := newRig(t, nil)
		single.mustStore(single.alice, single.bob.Public(), "hello")
		used := single.nonceFetch(1)
		require.Equal(t, http.StatusOK, used(single).status)
		synctest.Wait()

		r := join()
		for _, bucket := range []string{usedBucket, removedBucket} { // as an import copies them
			for item, err := range single.server.State.Range(t.Context(), bucket, "") {
				require.NoError(t, err)
				require.NoError(t, r.server.State.Put(t.Context(), bucket, item.Key, item.Value))
			}
		}
		used(r).requireRefused(t, http.StatusUnauthorized)
		r.mustStore(r.alice, r.bob.Public(), "hello")
		assert.Empty(t, r.pending(r.bob))
	})
}
