//go:build long || medium

package main

import (
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/cli"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/dial"
)

func TestSendBehindAKeptLetterWithoutRoom(t *testing.T) {
	for _, size := range []int{10, 1 << 20} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			simulateWith(t, relay.DialectLimits{InboxPerSender: 1}, func(t *testing.T, ann, bob *user) {
				bob.succeeds("recv")
				ann.succeeds("send", "--state", bob.address, "-m", "first")
				path, data := large(t, size)
				ann.status.Store(http.StatusBadGateway)
				assert.Contains(t, ann.fails("send", bob.address, path).errOut, "was queued offline")
				ann.status.Store(0)
				time.Sleep(time.Second)

				start := time.Now()
				assert.Regexp(t, "nothing was sent, because an earlier .*quota", ann.fails("send", bob.address, "-m", "third").errOut)
				assert.InDelta(t, 30, time.Since(start).Seconds(), 5)
				_, absent := person(t)
				start = time.Now()
				ann.fails("send", absent, "-m", "x", "--until", "read")
				assert.InDelta(t, 30, time.Since(start).Seconds(), 5, "the retries are no progress")
				start = time.Now()
				ann.succeeds("recv", "--idle=100ms")
				ann.succeeds("pub", "a", "b")
				ann.succeeds("group", "create", "team")
				assert.Less(t, time.Since(start), 5*time.Second, "other commands do not wait for it")

				assert.Contains(t, bob.succeeds("recv").out, "first")
				assert.Contains(t, ann.succeeds("recv").errOut, "is now stored")
				assert.NotContains(t, bob.succeeds("recv").out, "third")
				bob.has("film.mp4", data)
			})
		})
	}
}

func TestQueuedLinesDoNotProlongTheTimeout(t *testing.T) {
	t.Parallel()
	simulate(t, func(t *testing.T, ann, _ *user) {
		in, w := io.Pipe()
		defer w.Close()
		env := environment{"SOTTO_IDENTITY": ann.identity}
		pub := startDialing(t.Context(), t, ann.dial, in, env, "pub", "a", "--lines", "--timeout=3s")
		time.Sleep(time.Second)
		defer ann.net.Suspend()()
		start := time.Now()
		fmt.Fprintln(w, "line")
		assert.Regexp(t, "after 0 published lines: .*within --timeout", pub.exits(cli.ExitFailed).errOut)
		assert.Less(t, time.Since(start), 8*time.Second, "Close would wait 5 s for the line")
	})
}

// requireReportedOnline checks the flag that gives a slow recipient more time than --timeout.
func requireReportedOnline(t *testing.T, sendersRelay, recipientsRelay string) {
	login := func(url string) *client.Client {
		config, err := dial.Config(url, testenv.Identity(t), nil)
		require.NoError(t, err)
		config.Logger = slog.New(slog.DiscardHandler)
		c, err := client.New(t.Context(), config)
		require.NoError(t, err)
		t.Cleanup(func() { _ = c.Close() })
		return c
	}
	sender, recipient := login(sendersRelay), login(recipientsRelay)
	_, err := sender.Send(t.Context(), testenv.Identity(t).Public(), client.Text("x"), client.NoWait(), client.Until(client.Read))
	require.NoError(t, err)
	require.NoError(t, recipient.PublishCard(t.Context()))
	require.Eventually(t, func() bool { // until the relays are linked
		isUnknown, err := sender.IsUnknown(t.Context(), recipient.Key())
		return err == nil && !isUnknown
	}, wait, 100*time.Millisecond)
	_, err = sender.Send(t.Context(), recipient.Key(), client.Text("x"), client.NoWait(), client.Until(client.Read))
	require.NoError(t, err)
	require.NoError(t, sender.Flush(t.Context()))

	pending := sender.Pending()
	require.Len(t, pending, 2)
	assert.False(t, pending[0].RecipientOnline)
	assert.Equal(t, client.Stored, pending[1].Status)
	assert.True(t, pending[1].RecipientOnline)
}

func TestRecipientAtALinkedRelayIsOnline(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	home(t)
	theirs := runRelay(t, "--mesh", "open", "--mesh-private-addresses", "--data", t.TempDir())
	ours := runRelay(t, "--peer", theirs.url+"#"+theirs.key, "--mesh-private-addresses", "--data", t.TempDir())
	requireReportedOnline(t, ours.url, theirs.url)
}

func TestRecipientAtAnotherNodeIsOnline(t *testing.T) {
	t.Parallel()
	s := newTestSchema(t)
	identity, _ := person(t)
	requireReportedOnline(t, s.serve(identity).url, s.serve(identity).url)
}
