package admin_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/admin"
	"github.com/sotto-relay/sotto/relay/dialect/jsonmsg"
	"github.com/sotto-relay/sotto/transport"
)

// bindToNewKey registers an alias at a relay that has room for only one.
func (r *testRelay) bindToNewKey(alias string, prove bool) error {
	dial := func(context.Context) (transport.Conn, error) {
		return r.dial(jsonmsg.Dialect{Identity: r.id, Aliases: 1}, "192.0.2.1"), nil
	}
	options := &jsonmsg.ClientOptions{Address: alias, Key: testenv.Identity(r.t).X25519(), Prove: prove}
	c, err := jsonmsg.Connect(r.t.Context(), dial, options)
	if err == nil {
		r.t.Cleanup(func() { _ = c.Close() })
	}
	return err
}

func TestFreeAlias(t *testing.T) {
	singleAndCluster(t, func(t *testing.T, a, b *testRelay) {
		require.NoError(t, a.bindToNewKey("bob", true))
		require.ErrorContains(t, b.bindToNewKey("bob", false), "bound to a different key")

		wasBound, err := b.FreeAlias(t.Context(), "bob")
		require.NoError(t, err)
		assert.True(t, wasBound)
		assert.Empty(t, a.sessions(admin.SessionQuery{Target: name("bob")}).Sessions)

		require.NoError(t, b.bindToNewKey("bob", false), "the old binding no longer counts against the limit")
		assert.ErrorContains(t, a.bindToNewKey("bob", false), "bound to a different key")
	})
}

func TestFreeAliasSparesAnUnboundName(t *testing.T) {
	singleAndCluster(t, func(t *testing.T, a, b *testRelay) {
		require.NoError(t, a.registerName("bob", "192.0.2.1"))
		wasBound, err := b.FreeAlias(t.Context(), "bob")
		require.NoError(t, err)
		assert.False(t, wasBound)
		assert.Len(t, a.sessions(admin.SessionQuery{Target: name("bob")}).Sessions, 1)
	})
}

var errCannotDelete = errors.New("cannot delete")

type undeletableState struct{ inbox.State }

func (undeletableState) Delete(context.Context, string, string) error { return errCannotDelete }

func TestFreeAliasReportsAFailedStore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := start(t, &relay.Server{State: undeletableState{inbox.NewMemoryState(nil)}})
		require.NoError(t, r.bindToNewKey("bob", false))
		_, err := r.FreeAlias(t.Context(), "bob")
		assert.ErrorIs(t, err, errCannotDelete)
	})
}
