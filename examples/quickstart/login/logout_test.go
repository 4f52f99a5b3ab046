//go:build long

package main

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/brepconn"
	"github.com/sotto-relay/sotto/relay/client/dial"
	"github.com/sotto-relay/sotto/relay/node"
)

func logOut(n *node.Node, secret string) error {
	sessions.Delete(secret)
	return n.Reload()
}

func newIdentity(t *testing.T) *crypto.Identity {
	id, err := crypto.GenerateIdentity()
	require.NoError(t, err)
	return id
}

func newRelay(t *testing.T) *node.Node {
	n, err := node.New(node.Config{Identity: newIdentity(t), InMemory: true, Access: logins{}})
	require.NoError(t, err)
	t.Cleanup(func() { n.Close() })
	return n
}

// connect logs a new key in at a server of its own for the handler.
func connect(t *testing.T, handler http.Handler, secret string) (*client.Client, error) {
	host := httptest.NewServer(requireLogin(handler))
	t.Cleanup(host.Close)
	options := &dial.Options{Header: http.Header{"Cookie": {"session=" + secret}}}
	return dial.Connect(t.Context(), strings.Replace(host.URL, "http", "ws", 1), newIdentity(t), options)
}

func requireDenied(t *testing.T, err error) {
	var ended *brepconn.RelayError
	require.ErrorAs(t, err, &ended)
	assert.Equal(t, frame.CodeDenied, ended.Code)
}

func TestLogOutEndsOnlyThatLogin(t *testing.T) {
	n := newRelay(t)
	sessions.Store("phone", "ann")
	sessions.Store("laptop", "ann")
	phone, err := connect(t, n.Handler(), "phone")
	require.NoError(t, err)
	defer phone.Close()
	laptop, err := connect(t, n.Handler(), "laptop")
	require.NoError(t, err)
	defer laptop.Close()

	require.NoError(t, logOut(n, "phone"))
	<-phone.Done()
	requireDenied(t, phone.Err())
	_, err = laptop.Publish(t.Context(), "ann/status", []byte("here"))
	assert.NoError(t, err)
}

func TestLogOutAfterTheMiddlewareRefusesTheHandshake(t *testing.T) {
	n := newRelay(t)
	sessions.Store("late", "ann")
	_, err := connect(t, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		assert.NoError(t, logOut(n, "late"))
		n.Handler().ServeHTTP(w, r)
	}), "late")
	requireDenied(t, err)
}
