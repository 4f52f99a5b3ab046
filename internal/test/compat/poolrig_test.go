//go:build long || medium

package compat

// tools/baseline also compiles this file against the release that it records.

import (
	"net/http"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/state"
)

// The people at a private relay with a pool. All have neighbourToken.
var (
	producer = identity(80) // sends all jobs and letters, and publishes the retained values
	pool     = identity(81) // has workers
	reader   = identity(82) // has a card whose keys are only in its store
	sharer   = identity(83) // has become shared while a letter was waiting
)

// relayAddress is the name under which the clients' stores have the relay's key.
const relayAddress = "wss://relay.example"

// jobHeader is the header of all jobs and requests.
var jobHeader = http.Header{"Trace": {"first", "second"}}

// withStore returns the configuration of a client whose store is in dir.
func (r *privateRig) withStore(who *crypto.Identity, dir string) client.Config {
	store := must(state.Open(dir))
	r.t.Cleanup(func() { require.NoError(r.t, store.Close()) })
	return client.Config{Identity: who, Token: neighbourToken, Address: relayAddress, Store: store}
}
