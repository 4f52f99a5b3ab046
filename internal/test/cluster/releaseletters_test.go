//go:build (long || medium) && unix

package cluster

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/test/compat"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/servetest"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/transport/ws"
)

func TestReleasedRecipientOpensSharedEncapsulations(t *testing.T) {
	t.Parallel()
	compat.Each(t, compat.Commits, func(t *testing.T, released string) {
		relay := servetest.ServeWith(t, released, "--data", t.TempDir())
		recipient := newPerson(t, released)
		key, err := crypto.ParsePublicKey(recipient.address)
		require.NoError(t, err)
		next := recipient.follow(relay)
		var suite crypto.Suite
		sender, err := client.New(t.Context(), &client.Config{
			Identity: testenv.Identity(t), Dial: ws.Dialer(relay.URL(), nil), Logger: servetest.Quiet,
			Trace: &client.Trace{Sealed: func(_ crypto.PublicKey, _ [16]byte, s crypto.Suite) { suite = s }},
		})
		require.NoError(t, err)
		defer sender.Close()
		shared := 0
		servetest.Eventually(t, "three letters are sealed to the recipient's card", func() bool {
			_, err := sender.Send(t.Context(), key, client.Text("letter"), client.Until(client.Read))
			require.NoError(t, err)
			require.True(t, strings.HasSuffix(next(), "letter"))
			if suite == crypto.SuiteXWing {
				shared++
			}
			return shared == 3
		})
	})
}

func TestReleasedRelayAndWorkerServeADurableProducer(t *testing.T) {
	t.Parallel()
	const quota = 5
	compat.Each(t, compat.WithMoves, func(t *testing.T, released string) {
		ctx, cancel := context.WithTimeout(t.Context(), servetest.Patience)
		defer cancel()
		relay := servetest.ServeWith(t, released, "--data", t.TempDir(), "--limit", fmt.Sprint("brep-inbox-per-sender=", quota))
		worker := newPerson(t, released)
		key, err := crypto.ParsePublicKey(worker.address)
		require.NoError(t, err)
		producer, err := client.New(ctx, &client.Config{
			Identity: testenv.Identity(t), Dial: ws.Dialer(relay.URL(), nil), Logger: servetest.Quiet,
			Store: inbox.NewMemoryState(nil), Durable: true,
		})
		require.NoError(t, err)
		defer producer.Close()
		send := func(job int, options ...client.SendOption) error {
			_, err := producer.Send(ctx, key, client.Text(fmt.Sprint("job ", job)), options...)
			return err
		}
		for job := range quota {
			require.NoError(t, send(job))
		}
		require.ErrorIs(t, send(-1), client.ErrQuota)
		require.NoError(t, send(quota, client.NoWait()))
		relay.Kill()
		relay.Start()

		next := worker.follow(relay)
		for job := range quota + 1 {
			line := next()
			require.True(t, strings.HasSuffix(line, fmt.Sprint("job ", job)), line)
		}
		require.NoError(t, producer.Flush(ctx))
	})
}
