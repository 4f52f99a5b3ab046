//go:build (long || medium) && unix

package cluster

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/test/compat"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/servetest"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/transport/ws"
)

// beforeDeadlines is the last release that knows no deadlines.
var beforeDeadlines = []string{"d6342203"}

func TestReleasedRecipientSkipsADeadline(t *testing.T) {
	t.Parallel()
	compat.Each(t, beforeDeadlines, func(t *testing.T, released string) {
		relay := servetest.ServeWith(t, released, "--data", t.TempDir())
		bob := newPerson(t, released)
		key, err := crypto.ParsePublicKey(bob.address)
		require.NoError(t, err)
		alice := servetest.Connect(t, testenv.Identity(t), ws.Dialer(relay.URL(), nil))
		send := func(text string, option client.SendOption) {
			_, err := alice.Send(t.Context(), key, client.Text(text), option)
			require.NoError(t, err)
		}
		send("unlock", client.Deadline(time.Now().Add(time.Hour)))
		send("first", client.IdempotencyKey("1"))

		next := bob.follow(relay)
		line := next()
		require.True(t, strings.HasSuffix(line, "first"), line)
		send("unlock", client.Deadline(time.Now().Add(time.Hour)))
		send("repeat", client.IdempotencyKey("1"))
		send("second", client.IdempotencyKey("2"))
		line = next()
		require.True(t, strings.HasSuffix(line, "second"), line)
	})
}

func TestReleasedRelayCarriesADeadline(t *testing.T) {
	t.Parallel()
	compat.Each(t, compat.WithDevices, func(t *testing.T, released string) {
		ctx, cancel := context.WithTimeout(t.Context(), servetest.Patience)
		defer cancel()
		dial := ws.Dialer(servetest.ServeWith(t, released, "--data", t.TempDir()).URL(), nil)
		alice := servetest.Connect(t, testenv.Identity(t), dial)
		id := testenv.Identity(t)
		_, err := alice.Send(ctx, id.Public(), client.Text("late"), client.Deadline(time.Now().Add(time.Hour)))
		require.NoError(t, err)
		deadline := time.Now().Add(3 * time.Hour)
		_, err = alice.Send(ctx, id.Public(), client.Text("in time"), client.Deadline(deadline))
		require.NoError(t, err)

		later := func() time.Time { return time.Now().Add(2 * time.Hour) }
		bob, err := client.New(ctx, &client.Config{Identity: id, Dial: dial, Now: later, Logger: servetest.Quiet})
		require.NoError(t, err)
		defer bob.Close()
		for letter, err := range bob.Messages(ctx) {
			require.NoError(t, err)
			require.Equal(t, "in time", letter.Text())
			require.WithinDuration(t, deadline, letter.Deadline, time.Millisecond)
			break
		}
	})
}
