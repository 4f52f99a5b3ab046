//go:build (long || medium) && unix

package cluster

import (
	"context"
	"log/slog"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cluster/postgres"
	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/test/compat"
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

func TestReleasedNodeCannotConfirmAReload(t *testing.T) {
	t.Parallel()
	compat.Each(t, compat.Commits[1:5], func(t *testing.T, released string) {
		schema, id := pgtest.Schema(), testenv.Identity(t)
		file := filepath.Join(t.TempDir(), "identity")
		require.NoError(t, id.Save(file))
		old := servetest.ServeWith(t, released, "--identity", file, "--cluster", pgtest.Shared(t).URL(), "--cluster-schema", schema)
		user := servetest.Connect(t, testenv.Identity(t), balanced(0, []*servetest.Process{old}))
		require.ErrorContains(t, embeddedNode(t, schema, id, nil).Reload(), "runs an earlier release")
		_, err := user.Capabilities(t.Context())
		require.NoError(t, err)
	})
}
