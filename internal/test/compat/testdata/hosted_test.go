package compat

// This file writes what the first two releases could not store.

import (
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/history"
)

func writeHosted(t *testing.T, r *rig) {
	r.brep.Logs = true
	ctx, state := t.Context(), openStore(t, "members").State()
	var clients []*client.Client
	for n := range byte(4) {
		clients = append(clients, r.client(client.Config{Identity: identity(10 + n), Store: state, AcceptGroup: acceptAll}))
		require.NoError(t, clients[n].PublishCard(ctx))
	}
	owner, admin, member, removed := identity(10).Public(), identity(11).Public(), identity(12).Public(), identity(13).Public()
	group := must(clients[0].NewGroup(ctx))
	id := group.ID()
	require.NoError(t, os.WriteFile("hosted", id[:], 0o600))
	require.NoError(t, group.Add(ctx, admin, member, removed))
	require.NoError(t, group.SetAdmins(ctx, admin))
	time.Sleep(time.Minute)
	say := func(n int, text string) {
		log := must(history.Open(ctx, clients[n].Group(owner, id), "chat", nil))
		require.NoError(t, log.Append(ctx, []byte(text)))
	}
	say(0, "first")
	say(3, "before the removal")
	require.NoError(t, clients[1].Group(owner, id).Remove(ctx, removed))
	time.Sleep(time.Minute)
	say(2, "after the removal")

	// Keep a cursor after the second entry.
	read := 0
	for e, err := range must(history.Open(ctx, group, "chat", nil)).Read(ctx, history.Cursor{}) {
		if read += len(must(e, err).Items); read == 2 {
			require.NoError(t, os.WriteFile("cursor", must(e.Cursor().MarshalText()), 0o600))
			break
		}
	}
	time.Sleep(time.Minute)
	for _, c := range clients {
		require.NoError(t, c.Close())
	}
	synctest.Wait()
}
