//go:build long || medium

package compat

// tools/baseline also compiles this file against the release that it records.

import (
	"log/slog"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox/disk"
	"github.com/sotto-relay/sotto/relay/access"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/state"
	"github.com/sotto-relay/sotto/relay/node"
	"github.com/sotto-relay/sotto/relay/webpush"
)

// The people at a private relay.
var (
	sponsor   = identity(50) // has sponsorToken, a phone and a laptop, and owns the group
	guest     = identity(51) // has left the neighbour's group
	promoted  = identity(52) // was a guest
	applicant = identity(53) // waits for approval
	neighbour = identity(54) // has neighbourToken, and is no member
)

const (
	sponsorToken   = "Hs4kWn8qZc2vRb6xTm9dLp3fYg7jUe5a"
	neighbourToken = "Bv6tKz3mQx9cNr5wDj8hPs2gFy4nLa7e"
)

// A privateRig is a private relay with guests, pushes and public links to files. It reads the file "tokens".
type privateRig struct {
	t      *testing.T
	db     *disk.DB
	node   *node.Node
	logger *slog.Logger
}

func newPrivateRig(t *testing.T, dir string) *privateRig {
	db := openStore(t, dir)
	logger := slog.New(slog.NewTextHandler(t.Output(), nil))
	n := must(node.New(node.Config{
		Identity:        relayID,
		Store:           struct{ node.Store }{db}, // without the method Files, so that files are kept in the State
		Access:          must(access.Open(access.Config{TokenFile: "tokens", Logger: logger})),
		Guests:          true,
		PublicFileLinks: true,
		Push:            must(webpush.New(relayID, pushOptions)),
		Logger:          logger,
	}))
	t.Cleanup(func() { require.NoError(t, n.Close()) })
	return &privateRig{t: t, db: db, node: n, logger: logger}
}

// login connects to the relay, unless cfg has a Dial of its own.
func (r *privateRig) login(cfg client.Config) (*client.Client, error) {
	if cfg.Dial == nil {
		cfg.Dial = r.node.Dialer("brep")
	}
	cfg.Logger = r.logger
	cfg.Trace = &client.Trace{StoreFailed: func(err error) { r.t.Errorf("client store: %v", err) }}
	c, err := client.New(r.t.Context(), &cfg)
	if err == nil {
		r.t.Cleanup(func() { _ = c.Close() })
	}
	return c, err
}

// device returns the configuration of one of the sponsor's devices, whose store is in dir.
func (r *privateRig) device(dir string) client.Config {
	store := must(state.Open(dir))
	r.t.Cleanup(func() { require.NoError(r.t, store.Close()) })
	return client.Config{Identity: sponsor, Token: sponsorToken, SharedIdentity: true, Store: store}
}
