//go:build (long || medium) && unix

package cluster

import (
	"context"
	"strconv"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/pgtest"
	"github.com/sotto-relay/sotto/internal/testenv/servetest"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/history"
)

// The owner, the writer and a reader are on different nodes.
func TestDemotionWhilePostingOnAnotherNode(t *testing.T) {
	testenv.Long(t)
	nodes := servetest.StartCluster(t, servetest.Thrice(pgtest.Shared(t).URL()))
	ctx, cancel := context.WithTimeout(t.Context(), 3*servetest.Patience)
	defer cancel()
	owner := servetest.Connect(t, testenv.Identity(t), balanced(0, nodes))
	writer := servetest.Connect(t, testenv.Identity(t), balanced(1, nodes))
	reader := servetest.Connect(t, testenv.Identity(t), balanced(2, nodes))
	group, err := owner.NewReadOnlyGroup(ctx)
	require.NoError(t, err)
	open := func(u servetest.User) *history.Log {
		log, err := history.Open(ctx, u.Group(group.Owner(), group.ID()), "news", nil)
		require.NoError(t, err)
		return log
	}
	open(owner)
	require.NoError(t, group.Add(ctx, writer.Client.Key(), reader.Client.Key()))
	log := open(writer)

	var confirmed []string
	var next int
	// postBurst has several entries on their way at once, and returns how many were stored.
	postBurst := func() (stored int) {
		var posted []*history.Pending
		for range 8 {
			next++
			p, err := log.Post(ctx, []byte(strconv.Itoa(next)))
			require.NoError(t, err)
			posted = append(posted, p)
		}
		for _, p := range posted {
			if err := p.Wait(ctx); err != nil {
				require.ErrorIs(t, err, client.ErrReadOnly)
				continue
			}
			confirmed = append(confirmed, p.ID)
			stored++
		}
		return stored
	}
	for range 5 {
		require.NoError(t, group.SetAdmins(ctx, writer.Client.Key()))
		require.Equal(t, 8, postBurst())
		var demotion atomic.Pointer[error]
		go func() { demotion.Store(new(group.SetAdmins(ctx))) }()
		for demotion.Load() == nil {
			postBurst()
		}
		require.NoError(t, *demotion.Load())
		require.Zero(t, postBurst())
	}

	var read []string
	for e, err := range open(reader).Read(ctx, history.Cursor{}) {
		require.NoError(t, err)
		require.False(t, e.Gap)
		if e.ID != "" {
			read = append(read, e.ID)
		}
		if e.CaughtUp {
			break
		}
	}
	require.Equal(t, confirmed, read)
}
