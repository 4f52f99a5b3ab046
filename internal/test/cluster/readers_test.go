//go:build (long || medium) && unix

package cluster

import (
	"context"
	"strconv"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/test/compat"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/pgtest"
	"github.com/sotto-relay/sotto/internal/testenv/servetest"
	"github.com/sotto-relay/sotto/internal/wire/reason"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/chat"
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

func TestReleasedProgramAsReader(t *testing.T) {
	t.Parallel()
	compat.Each(t, compat.WithDevices, func(t *testing.T, released string) {
		relay := servetest.Serve(t)
		ctx, cancel := context.WithTimeout(t.Context(), 3*servetest.Patience)
		defer cancel()
		owner := servetest.Connect(t, testenv.Identity(t), balanced(0, []*servetest.Process{relay}))
		group, err := owner.NewReadOnlyGroup(ctx)
		require.NoError(t, err)
		news, err := chat.Open(ctx, owner.Client, group, nil)
		require.NoError(t, err)
		_, err = news.Post(ctx, "the announcement")
		require.NoError(t, err)
		link, err := group.NewLink(ctx, client.LinkOptions{Name: "news", Relay: relay.URL()})
		require.NoError(t, err)

		bob := newPerson(t, released)
		try := func(args ...string) (string, error) {
			cmd := bob.command(args...)
			cmd.Stderr = nil
			out, err := cmd.CombinedOutput()
			return string(out), err
		}
		bob.run("use", relay.URL())
		out, err := try("group", "join", "--as", "Bob", link.URL())
		if err != nil { // it has joined, but cannot introduce itself
			require.Contains(t, out, reason.ReadOnly)
		}
		require.Contains(t, string(bob.run("read", "news")), "the announcement")
		out, err = try("post", "news", "-m", "a reply")
		require.Error(t, err)
		require.Contains(t, out, reason.ReadOnly)
	})
}
