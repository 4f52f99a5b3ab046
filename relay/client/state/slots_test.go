package state

import (
	"context"
	"log/slog"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/internal/extension"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
	"github.com/sotto-relay/sotto/transport"
)

func offlineClient(t *testing.T, config client.Config) *client.Client {
	config.StartOffline = true
	config.Logger = slog.New(slog.DiscardHandler)
	config.Dial = func(context.Context) (transport.Conn, error) { return nil, net.ErrClosed }
	config.Trace = &client.Trace{StoreFailed: func(err error) { t.Error(err) }}
	c, err := client.New(t.Context(), &config)
	require.NoError(t, err)
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func TestClientsShareKeysButNotOutboxes(t *testing.T) {
	t.Parallel()
	dir, id := t.TempDir(), testenv.Identity(t)
	start := func() (c *client.Client, exit func()) {
		s := open(t, dir)
		c = offlineClient(t, client.Config{Identity: id, Store: s})
		_, err := c.Send(t.Context(), id.Public(), client.Text("x"), client.NoWait(), client.Signed()) // which needs no card
		require.NoError(t, err)
		return c, func() { _, _ = c.Close(), s.Close() }
	}
	first, exitFirst := start()
	second, exitSecond := start()
	running, _ := start()
	assert.Equal(t, first.Pairing(), second.Pairing())
	assert.Len(t, running.Pending(), 1)
	exitFirst()
	exitSecond()
	heir, _ := start()
	assert.Len(t, heir.Pending(), 3)
	last, _ := start()
	assert.Len(t, last.Pending(), 1)
}

func TestUnconfirmedEntriesAreTakenOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, id := t.TempDir(), testenv.Identity(t)
		var exits []func()
		start := func(forget bool) *store.Appends {
			time.Sleep(time.Second)
			s := open(t, dir)
			c := offlineClient(t, client.Config{Identity: id, Store: s, ForgetEntries: forget})
			exits = append(exits, func() { _, _ = c.Close(), s.Close() })
			return extension.PartsOf(c).Appends
		}
		log := logs.ID{1}
		writers := map[string]*store.Appends{"a": start(false), "b": start(false), "forgotten": start(true)}
		for _, n := range []string{"1", "2"} {
			for name, w := range writers {
				w.Put(log, store.Append{Number: w.Next(), Body: []byte(name + n)})
				w.SetLast(logs.ID{name[0]}, []byte(name))
			}
		}
		assert.Empty(t, start(false).Take(log))
		for _, exit := range exits {
			exit()
		}

		heir := start(false)
		var bodies []string
		for _, e := range heir.Take(log) {
			bodies = append(bodies, string(e.Body))
		}
		assert.Equal(t, []string{"a1", "a2", "b1", "b2"}, bodies)
		for name := range writers {
			assert.Equal(t, name, string(heir.Last(logs.ID{name[0]})))
		}
	})
}

func TestCollidingOutboxWaitsForALaterClient(t *testing.T) {
	t.Parallel()
	const outbox = store.OutboxBucket + "me"
	dir := t.TempDir()
	first, second := open(t, dir), open(t, dir)
	put(t, first, outbox, "1", "first")
	put(t, second, outbox, "1", "second")
	require.NoError(t, second.Close())
	assert.Equal(t, []string{"1=first"}, contents(t, first, outbox))
	require.NoError(t, first.Delete(t.Context(), outbox, "1"))
	assert.Equal(t, []string{"1=second"}, contents(t, first, outbox))
}

func TestAnotherIdentityHoldsNoOutboxBack(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	ended := open(t, dir)
	put(t, ended, store.OutboxBucket+"ann", "1", "letter")
	require.NoError(t, ended.Close())
	assert.Empty(t, contents(t, open(t, dir), store.OutboxBucket+"ben"))
	assert.Len(t, contents(t, open(t, dir), store.OutboxBucket+"ann"), 1)
}

// beforePut is a store that calls a function before each Put.
type beforePut struct {
	inbox.State
	call func()
}

func (s beforePut) Put(ctx context.Context, bucket, key string, value []byte) error {
	s.call()
	return s.State.Put(ctx, bucket, key, value)
}

func TestCardsOfOneMomentDoNotOverwriteEachOther(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		dir, id := t.TempDir(), testenv.Identity(t)
		var winner crypto.Pairing
		var cards []string
		bucket := store.CardsBucket + id.Public().String()
		loser := offlineClient(t, client.Config{Identity: id, Store: beforePut{open(t, dir), func() {
			s := open(t, dir)
			winner = offlineClient(t, client.Config{Identity: id, Store: s}).Pairing()
			cards = contents(t, s, bucket)
		}}})
		require.Len(t, cards, 1)
		assert.Equal(t, cards, contents(t, open(t, dir), bucket))
		assert.Equal(t, winner, loser.Pairing())
	})
}
