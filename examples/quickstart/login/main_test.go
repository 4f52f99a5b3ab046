//go:build long

package main

import (
	"net/http"
	"net/http/httptest"
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/dial"
	"github.com/sotto-relay/sotto/transport"
)

func TestLogin(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("main keeps its store open, so Windows could not delete the directory")
	}
	t.Chdir(t.TempDir())
	address = "127.0.0.1:0"
	go main() // serves until the process ends
	require.Eventually(t, func() bool {
		_, pattern := http.DefaultServeMux.Handler(httptest.NewRequest(http.MethodGet, "/sotto/", nil))
		return pattern != ""
	}, time.Minute, 10*time.Millisecond)
	host := httptest.NewServer(http.DefaultServeMux) // the routes of main, on a port that the test knows
	defer host.Close()
	ctx, url := t.Context(), "ws://"+host.Listener.Addr().String()+"/sotto/"
	me, err := crypto.GenerateIdentity()
	require.NoError(t, err)

	_, err = dial.Connect(ctx, url, me, nil)
	assert.ErrorIs(t, err, transport.ErrUnauthorized)

	withCookie := &dial.Options{Header: http.Header{"Cookie": {"session=s3cret"}}}
	c, err := dial.Connect(ctx, url, me, withCookie) // or &dial.Options{Token: "s3cret"}
	require.NoError(t, err)
	_, err = c.Subscribe(ctx, "ann/#")
	assert.NoError(t, err)
	_, err = c.Subscribe(ctx, "bob/#")
	assert.ErrorAs(t, err, new(*client.RefusedError))
	_, err = c.Publish(ctx, "bob/status", []byte("forged"))
	assert.ErrorIs(t, err, client.ErrDenied)
	require.NoError(t, c.Close())

	c, err = dial.Connect(ctx, url, me, &dial.Options{Token: "s3cret"})
	require.NoError(t, err)
	require.NoError(t, c.Close())
}
