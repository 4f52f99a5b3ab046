package client

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/roster"
)

func TestUnreadableLettersAreCounted(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		bob := testenv.NumberedIdentity(2)
		withNewDisk := func(c *Config) { c.Store = inbox.NewMemoryState(nil) }
		require.NoError(t, r.client(bob, withNewDisk).Close())
		gone, staying := r.client(testenv.NumberedIdentity(1), nil), r.client(testenv.NumberedIdentity(3), nil)
		for range 3 {
			send(t, gone, bob, "lost")
		}
		require.NoError(t, gone.Close())
		send(t, staying, bob, "sealed again")

		var log bytes.Buffer
		logging := func(c *Config) {
			withNewDisk(c)
			c.Logger = slog.New(slog.NewTextHandler(&log, nil))
		}
		b := r.client(bob, logging)
		require.Equal(t, "sealed again", next(t, b).Text())
		time.Sleep(time.Minute)
		require.EqualValues(t, 3, b.Stats().Unreadable)
		r.skip(2 * time.Minute)
		require.EqualValues(t, 3, b.Stats().Unreadable, "after a reconnect")
		require.NoError(t, b.Close())
		require.Equal(t, 1, strings.Count(log.String(), "waiting="))
		require.Regexp(t, "Config.DiscardUnreadable.* waiting=3 ", log.String())

		b = r.client(bob, func(c *Config) { c.DiscardUnreadable = true })
		time.Sleep(time.Minute)
		require.Zero(t, b.Stats().Unreadable)
		require.Zero(t, r.inboxLen(bob))
	})
}

func TestGroupsOnlySessionKeepsAnUnreadableGroupLetterUntilItIsStale(t *testing.T) {
	bubble(t, func(t *testing.T, r *rig) {
		bob := testenv.NumberedIdentity(2)
		r.visit(bob, func(c *Config) { c.Store = inbox.NewMemoryState(nil) })
		alice := r.client(testenv.NumberedIdentity(1), nil)
		send(t, alice, bob, "for the device with the Store", Until(Stored), func(o *sendOptions) { o.idPrefix = roster.HostedMarker })
		require.NoError(t, alice.Close())

		r.skip(crypto.MaxCardLife - time.Hour)
		r.visit(bob, allOf(standby, groupsOnly))
		require.Equal(t, 1, r.inboxLen(bob))

		r.skip(2 * time.Hour)
		r.visit(bob, allOf(standby, groupsOnly))
		require.Zero(t, r.inboxLen(bob))
	})
}
