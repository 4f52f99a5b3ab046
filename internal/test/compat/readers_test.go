//go:build long || medium

package compat

import (
	"encoding/hex"
	"errors"
	"log/slog"
	"path"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/wire/reason"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/brepconn"
	"github.com/sotto-relay/sotto/relay/client/history"
	"github.com/sotto-relay/sotto/transport/tcp"
)

// withoutReaders lists the releases that have logs, but no read-only groups.
var withoutReaders = Commits[2:5]

// owner returns a current client of the identity 1. It does not wait for the relay, which may still be starting.
func (h *host) owner(store inbox.State) *client.Client {
	c := must(client.New(h.Context(), &client.Config{
		Identity: identity(1), Dial: tcp.Dialer(h.address, brepconn.Framing{}, nil), Store: store,
		StartOffline: true, BackoffMin: 20 * time.Millisecond, Logger: slog.New(slog.DiscardHandler),
	}))
	h.Cleanup(func() { _ = c.Close() })
	return c
}

func (p *process) mustBeReader() {
	p.Helper()
	answer, _ := p.try("append refused")
	require.Contains(p, answer, reason.ReadOnly, p.name)
}

func TestReleaseInReadOnlyGroup(t *testing.T) {
	each(t, withRosters, hostedPeerSource, func(t *testing.T, released string) {
		ctx := t.Context()
		m := &team{host: newHost(t, "")}
		g := must(m.host.owner(nil).NewReadOnlyGroup(ctx))
		id := g.ID()
		require.NoError(t, must(history.Open(ctx, g, "notes", nil)).Append(ctx, []byte("news")))
		require.NoError(t, must(history.Open(ctx, g, "notes", &history.Options{Document: true})).Append(ctx, []byte("text")))
		launch := func() *process {
			p := m.launch(released)
			p.do("open", 1, hex.EncodeToString(id[:]))
			return p
		}
		reader := launch()
		admin := launch()
		require.NoError(t, g.Add(ctx, identity(reader.number).Public(), identity(admin.number).Public()))
		require.NoError(t, g.SetAdmins(ctx, identity(admin.number).Public()))
		reader.await("read", "news")
		reader.await("read document", "text")
		reader.mustBeReader()

		newcomer := launch()
		admin.await("read", "news")
		admin.do("add", newcomer.number)
		newcomer.await("read", "news")
		newcomer.mustBeReader()
		admin.do("remove", newcomer.number)
		admin.do("append more")
		reader.await("read", "news more")
		reader.mustBeReader()

		// The owner demotes the admin on a released device.
		device := m.launchAs(released, 1)
		device.do("open", 1, hex.EncodeToString(id[:]))
		answer, ok := device.try("admins")
		if slices.Contains(WithDevices, path.Base(t.Name())) {
			require.True(t, ok, answer)
			admin.mustBeReader()
			return
		}
		require.Contains(t, answer, "upgrade sotto on this device")
		device.do("remove", admin.number)
	})
}

func TestReleaseCannotHostReadOnlyGroup(t *testing.T) {
	Each(t, withoutReaders, func(t *testing.T, released string) {
		ctx := t.Context()
		store := inbox.NewMemoryState(nil)
		atCurrent := newHost(t, "").owner(store)
		g := must(atCurrent.NewReadOnlyGroup(ctx))
		must(history.Open(ctx, g, "notes", nil))
		require.NoError(t, atCurrent.Close())

		atReleased := newHost(t, released).owner(store)
		_, created := atReleased.NewReadOnlyGroup(ctx)
		moved := atReleased.Group(g.Owner(), g.ID()).Move(ctx)
		for _, err := range []error{created, moved} {
			require.ErrorIs(t, err, errors.ErrUnsupported)
			require.ErrorContains(t, err, "upgrade sotto")
		}
	})
}
