package main

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/statedir"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/transport"
)

func openStateDir(t *testing.T, dir string) *statedir.Store {
	s, err := statedir.Open(t.Context(), dir)
	require.NoError(t, err)
	t.Cleanup(func() { assert.NoError(t, s.Close()) })
	return s
}

func TestStateDirHasConcurrentWriters(t *testing.T) {
	dir := t.TempDir()
	var writers sync.WaitGroup
	for w := range 3 {
		s := openStateDir(t, dir)
		writers.Go(func() {
			for i := range 20 {
				assert.NoError(t, s.Put(t.Context(), "b", fmt.Sprint(w, i), nil))
			}
		})
	}
	writers.Wait()
	items := 0
	for _, err := range openStateDir(t, dir).Range(t.Context(), "b", "") {
		require.NoError(t, err)
		items++
	}
	require.Equal(t, 60, items)
}

func TestClientsShareKeysButNotOutboxes(t *testing.T) {
	dir := t.TempDir()
	id := testenv.Identity(t)
	start := func() (c *client.Client, exit func()) {
		s := openStateDir(t, dir)
		c, err := client.New(t.Context(), &client.Config{
			Identity: id, Store: s, StartOffline: true, Logger: slog.New(slog.DiscardHandler),
			Dial: func(context.Context) (transport.Conn, error) { return nil, net.ErrClosed },
		})
		require.NoError(t, err)
		_, err = c.Send(t.Context(), id.Public(), client.Text("x"), client.NoWait())
		require.NoError(t, err)
		return c, func() { _, _ = c.Close(), s.Close() }
	}
	first, exitFirst := start()
	second, exitSecond := start()
	require.Equal(t, first.Pairing(), second.Pairing())
	require.Len(t, second.Pending(), 1)
	exitFirst()
	exitSecond()
	third, exitThird := start()
	defer exitThird()
	require.Len(t, third.Pending(), 3)
}

// A deletion that waited for its turn, or for the disk, would fall ever further behind a fast sotto post.
func TestStateDirTakesNoTurnForUnconfirmedEntries(t *testing.T) {
	t.Parallel()
	s := openStateDir(t, t.TempDir())
	require.NoError(t, s.Close()) // so that any turn fails
	require.NoError(t, s.Put(t.Context(), "client/appends/x", "key", nil))
	require.NoError(t, s.Delete(t.Context(), "client/appends/x", "key"))
	require.Error(t, s.Delete(t.Context(), "client/seen/x", "key"))
}
