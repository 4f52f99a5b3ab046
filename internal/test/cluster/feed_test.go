//go:build (long || medium) && unix

package cluster

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/pgtest"
	"github.com/sotto-relay/sotto/internal/testenv/servetest"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/history"
)

// Three writers append to a feed that is being trimmed, and delete entries, while the relay's processes are killed.
// The joined pages equal a full read, and have no entry that was deleted.
func TestFeedUnderCrashes(t *testing.T) {
	testenv.Long(t)
	limits := []string{"--limits", "off", "--limit", "log-entries=150"}
	t.Run("disk", func(t *testing.T) { crashFeed(t, servetest.Serve(t, append(limits, "--data", t.TempDir())...)) })
	t.Run("postgres", func(t *testing.T) {
		crashFeed(t, servetest.StartCluster(t, servetest.Thrice(pgtest.Shared(t).URL()), limits...)...)
	})
}

func crashFeed(t *testing.T, nodes ...*servetest.Process) {
	random, kills := testenv.Rand(t), 20
	if testenv.Quick() {
		kills = 3
	}
	ctx, cancel := context.WithTimeout(t.Context(), 3*servetest.Patience)
	defer cancel()
	connect := func(node int) *client.Client {
		c, err := client.New(ctx, &client.Config{
			Identity: testenv.Identity(t), Dial: balanced(node%len(nodes), nodes), Logger: servetest.Quiet,
			BackoffMin: 10 * time.Millisecond, BackoffMax: 100 * time.Millisecond,
		})
		require.NoError(t, err)
		t.Cleanup(func() { c.Close() })
		return c
	}
	group, err := connect(0).NewGroup(ctx)
	require.NoError(t, err)
	owners, err := history.Open(ctx, group, "chat", nil)
	require.NoError(t, err)
	join := func(node int) *history.Log {
		c := connect(node)
		require.NoError(t, group.Add(ctx, c.Key()))
		log, err := history.Open(ctx, c.Group(group.Owner(), group.ID()), "chat", nil)
		require.NoError(t, err)
		return log
	}

	var steps atomic.Int64
	var stop atomic.Bool
	var writers sync.WaitGroup
	kept := make([][]string, 3) // the IDs that each writer has not deleted
	for i, log := range []*history.Log{join(0), join(1), join(2)} {
		random := rand.New(rand.NewPCG(random.Uint64(), 0))
		writers.Go(func() {
			for ; !stop.Load() && !t.Failed(); steps.Add(1) {
				if n := len(kept[i]); n > 0 && random.IntN(5) == 0 {
					at := max(0, n-1-random.IntN(5))
					assert.NoError(t, []*history.Log{log, owners}[random.IntN(2)].Delete(ctx, kept[i][at]))
					kept[i] = slices.Delete(kept[i], at, at+1)
				} else if p, err := log.Post(ctx, []byte("text")); assert.NoError(t, err) && assert.NoError(t, p.Wait(ctx)) {
					kept[i] = append(kept[i], p.ID)
				}
			}
		})
	}
	for i := range kills + 1 {
		next := steps.Load() + 60
		servetest.Eventually(t, "the writers' progress", func() bool { return steps.Load() >= next || t.Failed() })
		if node := nodes[random.IntN(len(nodes))]; i < kills {
			node.Kill()
			node.Start()
		}
	}
	stop.Store(true)
	writers.Wait()

	newcomer, gaps := join(1), 0
	var full, paged []string
	note := func(ids []string, e *history.Entry) []string {
		if e.Gap {
			gaps++
		}
		if e.ID != "" {
			return append(ids, e.ID)
		}
		return ids
	}
	for e, err := range newcomer.Read(ctx, history.Cursor{}) {
		require.NoError(t, err)
		if full = note(full, e); e.CaughtUp {
			break
		}
	}
	p, err := newcomer.Latest(ctx, 0)
	for require.NoError(t, err); p.More; {
		p, err = p.Earlier(ctx, 1+random.IntN(20))
		require.NoError(t, err)
		for _, e := range slices.Backward(p.Entries) {
			paged = note(paged, e)
		}
	}
	slices.Reverse(paged)
	assert.Equal(t, full, paged)
	assert.Equal(t, 2, gaps, "each read reports the trimmed start, and nothing else")
	require.NotEmpty(t, full)
	assert.Subset(t, slices.Concat(kept...), full)
	for _, ids := range kept {
		got := slices.DeleteFunc(slices.Clone(full), func(id string) bool { return !slices.Contains(ids, id) })
		assert.True(t, slices.Equal(ids[len(ids)-len(got):], got), "a writer's latest entries are all there, in order")
	}
}
