//go:build long

package main

import (
	"context"
	"crypto/rand"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/node"
)

func connectBackend(ctx context.Context, n *node.Node, id *crypto.Identity) (*client.Client, error) {
	secret := rand.Text()
	sessions.Store(secret, "backend")
	ctx = context.WithValue(ctx, secretKey{}, secret)
	return client.New(ctx, &client.Config{Identity: id, Dial: n.Dialer("brep")})
}

func TestBackendWritesToAUser(t *testing.T) {
	n := newRelay(t)
	backend, err := connectBackend(t.Context(), n, newIdentity(t))
	require.NoError(t, err)
	defer backend.Close()
	sessions.Store("tablet", "ann")
	ann, err := connect(t, n.Handler(), "tablet")
	require.NoError(t, err)
	defer ann.Close()

	require.NoError(t, logOut(n, "somebody else"))
	_, err = backend.Send(t.Context(), ann.Key(), client.Text("welcome"))
	require.NoError(t, err)
	for letter, err := range ann.Messages(t.Context()) {
		require.NoError(t, err)
		assert.Equal(t, backend.Key(), letter.From)
		assert.Equal(t, "welcome", letter.Text())
		break
	}
}
