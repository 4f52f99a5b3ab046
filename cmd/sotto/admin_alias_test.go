//go:build (long || medium) && unix

package main

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/dialect/jsonmsg"
	"github.com/sotto-relay/sotto/transport/ws"
)

func TestOperatorFreesAnAliasAfterARestart(t *testing.T) {
	t.Parallel()
	home(t)
	o := newOperator(t)
	flags := []string{"--preset", "nowwx7", "--data", t.TempDir(), "--admin", o.socket}
	registerNewKey := func(r *running) error {
		options := &jsonmsg.ClientOptions{Address: "bob", Key: testenv.Identity(t).X25519()}
		c, err := jsonmsg.Connect(t.Context(), ws.Dialer(r.url, nil), options)
		if err != nil {
			return err
		}
		return c.Close()
	}
	r := runRelay(t, flags...)
	require.NoError(t, registerNewKey(r))
	require.Zero(t, r.end())

	r = runRelay(t, flags...)
	require.ErrorContains(t, registerNewKey(r), "bound to a different key")
	assert.Regexp(t, "WARN.*alias=bob.*sotto admin free-alias", r.errOut.String())
	assert.Equal(t, "json:bob: the alias is free\n", o.output("free-alias", "json:bob"))
	assert.Equal(t, false, o.object("free-alias", "bob")["freed"])
	assert.Contains(t, o.run("free-alias", "192.0.2.1").errOut, "write it as json:NAME")
	assert.NoError(t, registerNewKey(r))
	assert.Zero(t, r.end())
}
