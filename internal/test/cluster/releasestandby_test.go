//go:build (long || medium) && unix

package cluster

import (
	"context"
	"log/slog"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/test/compat"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/pgtest"
	"github.com/sotto-relay/sotto/internal/testenv/servetest"
	"github.com/sotto-relay/sotto/relay/client"
)

// device logs in with a Store of its own if it shares the identity. Otherwise it has none, so all cards are derived.
func device(t *testing.T, id *crypto.Identity, at *servetest.Process, shared bool) *client.Client {
	cfg := &client.Config{Identity: id, Dial: balanced(0, []*servetest.Process{at}), Logger: slog.New(slog.DiscardHandler)}
	if shared {
		cfg.SharedIdentity = true
		cfg.Store = inbox.NewMemoryState(nil)
	}
	ctx, cancel := context.WithTimeout(t.Context(), servetest.Patience)
	defer cancel()
	c, err := client.New(ctx, cfg)
	require.NoError(t, err)
	t.Cleanup(func() { _ = c.Close() })
	return c
}

// reaches checks that a letter arrives, and returns when the relay has its acknowledgement.
func reaches(t *testing.T, from, to *client.Client, text string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), servetest.Patience)
	defer cancel()
	sent := make(chan error, 1)
	go func() {
		_, err := from.Send(ctx, to.Key(), client.Text(text), client.Until(client.Read))
		sent <- err
	}()
	for letter, err := range to.Messages(ctx) {
		require.NoError(t, err)
		if letter.Text() == text { // a killed node may not have deleted the one before
			break
		}
	}
	require.NoError(t, <-sent)
}

// b8e068f6 is the last release whose relay knows no standby sessions.
func TestReleasedRelayWithStandby(t *testing.T) {
	t.Parallel()
	compat.Each(t, []string{"b8e068f6"}, func(t *testing.T, released string) {
		relay, alice := servetest.ServeWith(t, released), testenv.Identity(t)
		bob := device(t, testenv.Identity(t), relay, false)
		phone, laptop := device(t, alice, relay, true), device(t, alice, relay, true)
		require.True(t, phone.IsPrimary())
		require.NoError(t, phone.ClaimPrimary(t.Context()))
		require.ErrorContains(t, laptop.ClaimPrimary(t.Context()), "upgrade it")
		reaches(t, bob, phone, "one")
		require.NoError(t, laptop.Close())

		ordinary := device(t, alice, relay, false)
		reaches(t, bob, ordinary, "two")
		require.NoError(t, ordinary.Close())
		servetest.Eventually(t, "the phone has taken over", phone.IsPrimary)
		reaches(t, bob, phone, "three")
	})
}

func TestReleasedNodesBesideStandby(t *testing.T) {
	t.Parallel()
	compat.Each(t, compat.Commits[1:], func(t *testing.T, released string) {
		identity := filepath.Join(t.TempDir(), "identity")
		require.NoError(t, testenv.Identity(t).Save(identity))
		args := []string{"--identity", identity, "--cluster", pgtest.New(t, nil).URL()}
		old := servetest.ServeWith(t, released, args...)
		current, alice := servetest.Serve(t, args...), testenv.Identity(t)
		bob := device(t, testenv.Identity(t), old, false)
		phone, laptop := device(t, alice, current, true), device(t, alice, current, true)
		reaches(t, bob, phone, "one")
		require.NoError(t, laptop.ClaimPrimary(t.Context()))
		reaches(t, bob, laptop, "two")
		require.False(t, device(t, alice, old, true).IsPrimary())

		ordinary := device(t, alice, old, false)
		reaches(t, bob, ordinary, "three")
		require.ErrorContains(t, phone.ClaimPrimary(t.Context()), "close that first")
		old.Kill()
		servetest.Eventually(t, "the laptop has taken over", laptop.IsPrimary)
		reaches(t, device(t, testenv.Identity(t), current, false), laptop, "four")
		require.NoError(t, phone.Err())
	})
}
