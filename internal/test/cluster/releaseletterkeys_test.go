//go:build (long || medium) && unix

package cluster

import (
	"context"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/test/compat"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/pgtest"
	"github.com/sotto-relay/sotto/internal/testenv/servetest"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/transport/ws"
)

// A device of the latest release takes over from a current device, and cannot open the waiting letter. The sender
// then seals the letter again.
func TestReleasedDeviceTakesOver(t *testing.T) {
	t.Parallel()
	released := compat.Program(t)
	t.Run("one relay", func(t *testing.T) {
		relay := servetest.Serve(t, "--data", t.TempDir())
		takeOver(t, released, relay, relay, relay)
	})
	t.Run("mixed cluster", func(t *testing.T) {
		identity := filepath.Join(t.TempDir(), "identity")
		require.NoError(t, testenv.Identity(t).Save(identity))
		args := []string{"--identity", identity, "--cluster", pgtest.New(t, nil).URL()}
		old := servetest.ServeWith(t, released, args...)
		current := servetest.Serve(t, args...)
		takeOver(t, released, current, current, old)
	})
	t.Run("mesh", func(t *testing.T) {
		far := servetest.Serve(t, "--mesh", "open", "--mesh-private-addresses")
		near := servetest.Serve(t, "--mesh", "open", "--mesh-private-addresses", "--peer", far.URL())
		takeOver(t, released, near, far, far)
	})
}

// takeOver runs the test with the given relays for the sender, the current device and the released device.
func takeOver(t *testing.T, released string, senderAt, currentAt, releasedAt *servetest.Process) {
	ctx, cancel := context.WithTimeout(t.Context(), servetest.Patience)
	defer cancel()
	var sealings atomic.Int32
	alice, err := client.New(ctx, &client.Config{
		Identity: testenv.Identity(t), Dial: ws.Dialer(senderAt.URL(), nil), Logger: servetest.Quiet,
		Trace: &client.Trace{Sealed: func(crypto.PublicKey, [16]byte, crypto.Suite) { sealings.Add(1) }},
	})
	require.NoError(t, err)
	defer alice.Close()

	bob := testenv.Identity(t)
	device := servetest.Connect(t, bob, ws.Dialer(currentAt.URL(), nil))
	var suite atomic.Uint32
	go func() {
		for letter, err := range device.Messages(ctx) {
			if err == nil {
				suite.Store(uint32(letter.Suite))
			}
		}
	}()
	servetest.Eventually(t, "the card has reached the sender's relay", func() bool {
		_, err := alice.Send(ctx, bob.Public(), client.Text("hello"), client.Until(client.Read))
		require.NoError(t, err)
		return suite.Load() == uint32(crypto.SuiteXWing)
	})
	require.NoError(t, device.Close())
	sealings.Store(0)
	_, err = alice.Send(ctx, bob.Public(), client.Text("waiting"))
	require.NoError(t, err)

	older := &person{t: t, program: released, home: t.TempDir()}
	identity := filepath.Join(older.home, "identity")
	require.NoError(t, bob.Save(identity))
	older.run("device", "shared", "--identity", identity, "on") // so it has the same card
	next := older.follow(releasedAt, "--identity", identity)
	require.Contains(t, next(), "waiting")
	_, err = alice.Send(ctx, bob.Public(), client.Text("later"), client.Until(client.Read))
	require.NoError(t, err)
	require.Contains(t, next(), "later")
	require.EqualValues(t, 3, sealings.Load(), "only the first is sealed twice")
}
