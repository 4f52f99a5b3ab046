package compat

// This file writes what the first six releases lack: the mark on an ended group's roster, and a client's record of a move.

import (
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/mesh"
	"github.com/sotto-relay/sotto/relay/admin"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/history"
)

func writeEndStores(t *testing.T) {
	time.Sleep(time.Until(written))
	ctx := t.Context()
	require.NoError(t, os.WriteFile("tokens", []byte(sponsorToken+"\n"+neighbourToken+"\n"), 0o600))
	r := newPrivateRig(t, "relay")

	owner := must(r.login(client.Config{Identity: neighbour, Token: neighbourToken}))
	newHostedGroup(t, owner, "kept")
	require.NoError(t, newHostedGroup(t, owner, "ended").Leave(ctx))
	time.Sleep(time.Minute)
	require.NoError(t, owner.Close())
	writeUnannouncedMove(t, r)

	synctest.Wait()
	require.NoError(t, admin.New(admin.Config{Server: r.node.Server(), Store: r.db, Identity: relayID}).Backup(ctx, "backup"))
}

// newHostedGroup creates a group with a log, and saves its ID in a file.
func newHostedGroup(t *testing.T, owner *client.Client, file string) *client.Group {
	group := must(owner.NewGroup(t.Context()))
	id := group.ID()
	require.NoError(t, os.WriteFile(file, id[:], 0o600))
	log := must(history.Open(t.Context(), group, "notes", nil))
	require.NoError(t, log.Append(t.Context(), []byte(file)))
	return group
}

// writeUnannouncedMove moves a group with alice and bob to another relay. There the owner adds the neighbour, while its
// other device removes bob at the former relay.
func writeUnannouncedMove(t *testing.T, r *privateRig) {
	ctx := t.Context()
	destination := newRig(t, "destination", mesh.Config{Identity: identity(70)})
	destination.brep.Logs = true
	require.NoError(t, destination.client(client.Config{Identity: neighbour}).PublishCard(ctx))
	require.NoError(t, must(r.login(client.Config{Identity: alice, Token: neighbourToken})).PublishCard(ctx))
	require.NoError(t, must(r.login(client.Config{Identity: bob, Token: neighbourToken})).PublishCard(ctx))

	device := r.device("mover")
	owner := must(r.login(device))
	group := newHostedGroup(t, owner, "moved")
	require.NoError(t, group.Add(ctx, alice.Public(), bob.Public()))
	time.Sleep(time.Minute)
	require.NoError(t, owner.Close())

	owner = destination.client(device)
	group = owner.Group(group.Owner(), group.ID())
	require.NoError(t, group.Move(ctx))
	require.NoError(t, group.Add(ctx, neighbour.Public()))
	time.Sleep(time.Minute)
	require.NoError(t, owner.Close())

	former := must(r.login(client.Config{Identity: sponsor, Token: sponsorToken}))
	require.NoError(t, former.SyncGroups(ctx))
	require.NoError(t, former.Group(group.Owner(), group.ID()).Remove(ctx, bob.Public()))
	time.Sleep(time.Minute)
	require.NoError(t, former.Close())
}
