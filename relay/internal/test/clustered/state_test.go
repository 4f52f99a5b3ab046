package clustered

import (
	"context"
	"maps"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func (n *node) state() inbox.SharedState { return n.State.(inbox.SharedState) }

func TestLockExcludes(t *testing.T) {
	everywhere(t, func(r *rig) {
		a, b, c := r.nodes()
		var workers sync.WaitGroup
		for _, n := range []*node{a, b, c, a, b} {
			workers.Go(func() {
				for range 10 {
					unlock, err := n.state().Lock(r.Context(), "counter")
					if !assert.NoError(r, err) {
						return
					}
					value, _, err := n.State.Get(r.Context(), "bucket", "counter")
					assert.NoError(r, err)
					assert.NoError(r, n.State.Put(r.Context(), "bucket", "counter", append(value, 0)))
					unlock()
				}
			})
		}
		workers.Wait()
		value, _, err := c.State.Get(r.Context(), "bucket", "counter")
		require.NoError(r, err)
		require.Len(r, value, 50)
	})
}

func TestLockEndsWithItsNode(t *testing.T) {
	inMemory(t, func(r *rig) {
		a, b, c := r.nodes()
		lost, err := a.state().Lock(r.Context(), "name")
		require.NoError(r, err)
		brief, cancel := context.WithTimeout(r.Context(), time.Second)
		defer cancel()
		_, err = c.state().Lock(brief, "name")
		require.ErrorIs(r, err, context.DeadlineExceeded)

		time.AfterFunc(time.Second, a.memory().Disconnect)
		unlock, err := b.state().Lock(r.Context(), "name")
		require.NoError(r, err)
		unlock()

		// The former holder cannot write, however long it takes.
		a.memory().Reconnect()
		time.Sleep(time.Minute)
		require.ErrorIs(r, a.State.Put(r.Context(), "bucket", "key", nil), cluster.ErrUnavailable)
		lost()
		a.recover()
	})
}

type cache struct {
	mu    sync.Mutex
	items map[string]string
}

func (c *cache) apply(item inbox.Item, deleted bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.items[item.Key] = string(item.Value); deleted {
		delete(c.items, item.Key)
	}
}

func (c *cache) is(want map[string]string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Equal(c.items, want)
}

func (n *node) watch() *cache {
	c := &cache{items: make(map[string]string)}
	require.NoError(n.rig, n.state().Watch(n.rig.Context(), "bucket", c.apply))
	return c
}

func TestWatchedBucket(t *testing.T) {
	everywhere(t, func(r *rig) {
		a, b, c := r.nodes()
		atA := a.watch()
		require.NoError(r, a.State.Put(r.Context(), "bucket", "x", []byte("1")))
		require.True(r, atA.is(map[string]string{"x": "1"}))
		atB := b.watch()
		require.True(r, atB.is(map[string]string{"x": "1"}))

		require.NoError(r, b.State.Put(r.Context(), "bucket", "y", []byte("2")))
		require.NoError(r, a.State.Delete(r.Context(), "bucket", "x"))
		want := map[string]string{"y": "2"}
		require.True(r, atA.is(want))
		r.eventually("b has both changes", func() bool { return atB.is(want) })
		require.True(r, c.watch().is(want))
	})
}

func TestChangeWhileLoadingIsNotMissed(t *testing.T) {
	inMemory(t, func(r *rig) {
		a, b := r.node(), r.node()
		a.watch()
		require.NoError(r, a.State.Put(r.Context(), "bucket", "x", []byte("old")))
		synctest.Wait()
		c := &cache{items: make(map[string]string)}
		require.NoError(r, b.state().Watch(r.Context(), "bucket", func(item inbox.Item, deleted bool) {
			if string(item.Value) == "old" {
				require.NoError(r, a.State.Put(r.Context(), "bucket", "x", []byte("new")))
				synctest.Wait()
			}
			c.apply(item, deleted)
		}))
		require.True(r, c.is(map[string]string{"x": "new"}))
	})
}
