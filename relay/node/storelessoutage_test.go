package node

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client"
)

func TestReplicaStartsDuringAnOutage(t *testing.T) {
	publish := func(t *testing.T, g *client.Group) error {
		_, err := g.Topics(client.NamesBlinded).Publish(t.Context(), "news", []byte("first"), client.NoWait())
		return err
	}
	add := func(t *testing.T, g *client.Group) error { return g.Add(t.Context(), testenv.Identity(t).Public()) }
	for name, c := range map[string]struct {
		method string
		use    func(*testing.T, *client.Group) error
	}{
		"publish, hook": {"Join", publish}, "publish, store": {"Entries", publish},
		"add, hook": {"Join", add}, "add, store": {"Entries", add},
	} {
		t.Run(name, func(t *testing.T) {
			f := new(fault)
			inHome(t, func(t *testing.T, h *home) {
				time.Sleep(5 * time.Second)
				require.NoError(t, h.ann.Close())
				f.method.Store(c.method)
				g := h.mustConnect(h.annID, annsToken).Group(h.group.Owner(), h.group.ID())
				require.ErrorIs(t, c.use(t, g), client.ErrTemporary)

				time.AfterFunc(8*time.Second, func() { f.method.Store("") })
				require.NoError(t, c.use(t, g))
			}, f.install)
		})
	}
}

// install lets f affect a node's inbox, and its Policy.Join.
func (f *fault) install(c *Config) {
	c.Store = testStore{faultyInbox{inbox.NewMemory(nil), f}, inbox.NewMemoryState(nil)}
	c.Policy.Join = func(context.Context, relay.JoinInfo) error {
		if f.hits("Join") {
			return errDevice
		}
		return nil
	}
}
