//go:build (long || medium) && unix

package cluster

import (
	"context"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/brepclient"
	"github.com/sotto-relay/sotto/internal/test/compat"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/pgtest"
	"github.com/sotto-relay/sotto/internal/testenv/servetest"
	"github.com/sotto-relay/sotto/internal/wire/logs"
)

// A current node lists the rosters that a released node of its cluster has stored, and keeps changing.
func TestReleasedNodeChangesListedGroups(t *testing.T) {
	t.Parallel()
	released := compat.Program(t)
	servetest.Program(t) // builds it before the deadline starts
	ctx, cancel := context.WithTimeout(t.Context(), 3*servetest.Patience)
	defer cancel()
	identity := filepath.Join(t.TempDir(), "identity")
	require.NoError(t, testenv.Identity(t).Save(identity))
	args := []string{"--identity", identity, "--cluster", pgtest.New(t, nil).URL()}
	old := servetest.ServeWith(t, released, args...)
	connect := func(id *crypto.Identity) servetest.User {
		return servetest.Connect(t, id, balanced(0, []*servetest.Process{old}))
	}
	admin, newcomer := testenv.Identity(t), testenv.Identity(t)
	require.NoError(t, connect(admin).Close())
	require.NoError(t, connect(newcomer).Close())
	group, err := connect(testenv.Identity(t)).NewGroup(ctx)
	require.NoError(t, err)
	require.NoError(t, group.Add(ctx, admin.Public()))
	require.NoError(t, group.SetAdmins(ctx, admin.Public()))

	current := servetest.Serve(t, args...)
	before := listGroups(ctx, t, current, admin)
	require.Len(t, before, 1)
	require.EqualValues(t, group.ID(), before[0].ID)

	require.NoError(t, group.Add(ctx, newcomer.Public()))
	servetest.Eventually(t, "the newcomer's group is listed", func() bool { return len(listGroups(ctx, t, current, newcomer)) == 1 })
	require.NoError(t, group.Remove(ctx, newcomer.Public()))
	require.Empty(t, listGroups(ctx, t, current, newcomer))
	require.NotEqual(t, before[0].Roster, listGroups(ctx, t, current, admin)[0].Roster)
}

// listGroups returns the first page of a key's groups.
func listGroups(ctx context.Context, t *testing.T, node *servetest.Process, id *crypto.Identity) []logs.GroupRow {
	conn, err := balanced(0, []*servetest.Process{node})(ctx)
	require.NoError(t, err)
	c, err := brepclient.Connect(ctx, conn, &brepclient.ClientOptions{Identity: id})
	require.NoError(t, err)
	defer c.Close()
	request := frame.Brep{Type: frame.TypeRequest, Sender: id.Public(), Payload: frame.AppendRequest(nil, 1, logs.GroupsRequest(""))}
	require.NoError(t, c.Send(ctx, &request))
	for {
		f, err := c.Receive()
		require.NoError(t, err)
		if f.Type == frame.TypeResponse {
			rows, _, err := logs.DecodeGroups(f.Payload)
			require.NoError(t, err)
			return rows
		}
	}
}
