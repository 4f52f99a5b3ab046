package compat

// This file writes what the first release could not store.

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/admin"
	"github.com/sotto-relay/sotto/relay/client"
)

func writeLater(t *testing.T, r *rig) {
	ctx := t.Context()
	require.NoError(t, r.client(client.Config{Identity: identity(9)}).Close())
	status := must(r.client(client.Config{Identity: identity(8)}).SendOrStoreFile(ctx, identity(9).Public(), largeFile()))
	require.Equal(t, client.Stored, status)
	must(r.server.Ban(ctx, relay.Ban{Address: relay.KeyAddress(identity(7).Public())}))
	must(r.server.Ban(ctx, relay.Ban{Source: bannedNetwork, Until: written.AddDate(1, 0, 0)}))
	require.NoError(t, admin.New(admin.Config{Server: r.server, Store: r.db, Identity: relayID}).Backup(ctx, "backup"))
}
