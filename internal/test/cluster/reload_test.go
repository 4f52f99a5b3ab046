//go:build (long || medium) && unix

package cluster

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cluster/postgres"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/pgtest"
	"github.com/sotto-relay/sotto/internal/testenv/servetest"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/node"
)

type revocableAccess struct{ revoked atomic.Bool }

func (a *revocableAccess) Authenticate(context.Context, relay.Credentials) (relay.Permit, error) {
	if a.revoked.Load() {
		return relay.Permit{}, &relay.Refusal{Code: relay.CodeDenied}
	}
	return relay.Permit{}, nil
}

func embeddedNode(t *testing.T, schema string, id *crypto.Identity, access node.Access) *node.Node {
	db, err := postgres.Open(t.Context(), pgtest.Shared(t).URL(), &postgres.Options{Schema: schema})
	require.NoError(t, err)
	t.Cleanup(func() { _ = db.Close() })
	n, err := node.New(node.Config{Identity: id, Cluster: db, Access: access, Logger: slog.New(slog.DiscardHandler)})
	require.NoError(t, err)
	t.Cleanup(func() { _ = n.Close() })
	return n
}

func TestReloadEndsASessionAtAnotherNode(t *testing.T) {
	testenv.Long(t)
	schema, id, access := pgtest.Schema(), testenv.Identity(t), new(revocableAccess)
	near, far := embeddedNode(t, schema, id, access), embeddedNode(t, schema, id, access)
	servetest.Connect(t, testenv.Identity(t), far.Dialer("brep"))
	require.NoError(t, near.Reload())
	require.Equal(t, 1, far.Server().Stats().Sessions)
	access.revoked.Store(true)
	require.NoError(t, near.Reload())
	require.Zero(t, far.Server().Stats().Sessions)
}
