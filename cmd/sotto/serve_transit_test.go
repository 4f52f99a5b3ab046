//go:build long || medium

package main

import (
	"context"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/serve"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/brepconn"
	"github.com/sotto-relay/sotto/relay/dialect/brep"
	"github.com/sotto-relay/sotto/relay/relaytest"
	"github.com/sotto-relay/sotto/transport/tcp"
)

// TestTransitBudget has a budget that is smaller than one large frame.
func TestTransitBudget(t *testing.T) {
	t.Parallel()
	const large = 5 << 20
	run := func(name string, test func(*testing.T, *relay.Server, func() v1User)) {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				limits, err := serve.ParseLimits("on", []string{"transit-bytes=3MB", "brep-payload-bytes=6MB"})
				require.NoError(t, err)
				id := testenv.Identity(t)
				srv, l := &relay.Server{Limits: limits.Relay, Logger: slog.New(slog.DiscardHandler)}, relaytest.NewListener()
				t.Cleanup(func() { _ = srv.Close(); time.Sleep(time.Minute) })
				go func() { _ = srv.Serve(tcp.NewListener(l, brepconn.Framing{}, nil), brep.Dialect{Identity: id}) }()
				var seed byte
				test(t, srv, func() v1User {
					seed++
					return loginAsV1(t, tcp.Dialer("relay.test:1", brepconn.Framing{}, &tcp.DialOptions{Dial: l.Dial}), seed)
				})
			})
		})
	}
	// blocked checks that small frames pass at once, and a large one after the holder is closed.
	blocked := func(t *testing.T, srv *relay.Server, login func() v1User) {
		synctest.Wait()
		a, b, start := login(), login(), time.Now()
		require.NoError(t, a.write(a.frameTo(b.key, 60_000)))
		b.expect(a.frameTo(b.key, 60_000))
		assert.Zero(t, time.Since(start))
		require.NoError(t, a.write(a.frameTo(b.key, large)))
		b.expect(a.frameTo(b.key, large))
		assert.WithinRange(t, time.Now(), start.Add(5*time.Second), start.Add(15*time.Second))
		assert.EqualValues(t, 1, srv.Stats().Ended["overloaded"])
	}
	run("stalled sender", func(t *testing.T, srv *relay.Server, login func() v1User) {
		a := login()
		require.NoError(t, a.write(a.frameTo(a.key, large)[:large]))
		blocked(t, srv, login)
	})
	run("frozen recipient", func(t *testing.T, srv *relay.Server, login func() v1User) {
		a := login()
		require.NoError(t, a.write(a.frameTo(login().key, large)))
		blocked(t, srv, login)
	})
	run("many senders", func(t *testing.T, _ *relay.Server, login func() v1User) {
		to, announcer, start := login(), login(), time.Now()
		require.NoError(t, announcer.write(announcer.frameTo(to.key, large)[:200]))
		var wg sync.WaitGroup
		for range 4 {
			a := login()
			wg.Go(func() {
				assert.NoError(t, a.write(a.frameTo(to.key, large)))
				assert.NoError(t, a.write(a.frameTo(to.key, 1)))
			})
		}
		for range 8 {
			synctest.Wait()
			to.hear()
		}
		wg.Wait()
		assert.Zero(t, time.Since(start))
	})
}

// A MERK-BREP file waits for a client that reads it, and holds up nothing.
// The relay counts it against its budget until it is acknowledged.
func TestLargeFrameReachesOurClient(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const size = 5 << 20
		limits, err := serve.ParseLimits("on", []string{"transit-bytes=3MB", "window-bytes=1MB", "brep-payload-bytes=6MB"})
		require.NoError(t, err)
		relayID := testenv.Identity(t)
		id := testenv.Identity(t)
		log, l := slog.New(slog.DiscardHandler), relaytest.NewListener()
		srv := &relay.Server{Inbox: inbox.NewMemory(nil), Limits: limits.Relay, Logger: log}
		t.Cleanup(func() { _ = srv.Close(); time.Sleep(time.Minute) })
		go srv.Serve(tcp.NewListener(l, brepconn.Framing{}, nil), brep.Dialect{Identity: relayID})
		dial := tcp.Dialer("relay.test:1", brepconn.Framing{}, &tcp.DialOptions{Dial: l.Dial})

		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		login := func(large bool) *client.Client {
			c, err := client.New(ctx, &client.Config{Identity: id, Dial: dial, Logger: log, LargeLetters: large, AcceptUnsealed: true})
			require.NoError(t, err)
			t.Cleanup(func() { _ = c.Close() })
			return c
		}
		expect := func(c *client.Client, want int) {
			for letter, err := range c.Messages(ctx) {
				require.NoError(t, err)
				assert.Equal(t, want, len(letter.Data))
				break
			}
			synctest.Wait()
		}
		c, merk := login(false), loginAsV1(t, dial, 1)
		require.NoError(t, merk.write(merk.frameTo(id.Public(), size)))
		require.NoError(t, merk.write(merk.frameTo(id.Public(), 1)))
		expect(c, 1)
		c = login(true)
		expect(c, size)
		require.NoError(t, merk.write(merk.frameTo(id.Public(), size)))
		expect(c, size)
		assert.Zero(t, srv.Stats().Ended["overloaded"])

		require.NoError(t, merk.write(merk.frameTo(id.Public(), size)))
		time.Sleep(15 * time.Second)
		assert.NotZero(t, srv.Stats().Ended["overloaded"], "a client that does not acknowledge keeps the budget")
	})
}
