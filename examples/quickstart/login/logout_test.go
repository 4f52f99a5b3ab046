//go:build long

package main

import (
	"context"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client/brepconn"
	"github.com/sotto-relay/sotto/relay/client/dial"
	"github.com/sotto-relay/sotto/relay/node"
)

// owners maps the address of each key to the user who logged in with it first.
var owners sync.Map

func bindKey(ctx context.Context, c relay.ClaimInfo) (relay.Grant, error) {
	user := ctx.Value(userKey{})
	if owner, _ := owners.LoadOrStore(c.Address, user); owner != user {
		return relay.Grant{}, &relay.Refusal{Code: relay.CodeDenied, Reason: "not your key"}
	}
	return relay.Grant{}, nil
}

func logOut(n *node.Node, user string) {
	for address, owner := range owners.Range {
		if owner == user {
			n.Server().Kick(relay.Match{Address: address.(relay.Address)}, nil)
		}
	}
}

func newIdentity(t *testing.T) *crypto.Identity {
	id, err := crypto.GenerateIdentity()
	require.NoError(t, err)
	return id
}

func TestLogOut(t *testing.T) {
	sessions["other"] = "bob"
	n, err := node.New(node.Config{Identity: newIdentity(t), Policy: relay.Policy{Claim: bindKey}})
	require.NoError(t, err)
	host := httptest.NewServer(requireLogin(n.Handler()))
	defer host.Close()
	defer n.Close()
	url, ann := strings.Replace(host.URL, "http", "ws", 1), newIdentity(t)

	c, err := dial.Connect(t.Context(), url, ann, &dial.Options{Token: "s3cret"})
	require.NoError(t, err)
	defer c.Close()
	_, err = dial.Connect(t.Context(), url, ann, &dial.Options{Token: "other"})
	assert.ErrorContains(t, err, "not your key")

	logOut(n, "ann")
	<-c.Done()
	var ended *brepconn.RelayError
	require.ErrorAs(t, c.Err(), &ended)
	assert.Equal(t, frame.CodeDenied, ended.Code)
}
