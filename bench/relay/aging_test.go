package relay

import (
	"context"
	"log/slog"
	"runtime/debug"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/chat"
	"github.com/sotto-relay/sotto/relay/dialect/brep"
	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/pipe"
)

// newClients starts a relay, and returns a function that logs in there with a new identity and no Store.
func newClients(b *testing.B) func() *client.Client {
	quiet := slog.New(slog.DiscardHandler)
	s := &relay.Server{Inbox: inbox.NewMemory(nil), State: inbox.NewMemoryState(nil), Limits: relay.MaxLimits(), Logger: quiet}
	b.Cleanup(func() { _ = s.Close() })
	handler := s.Speak(brep.Dialect{Identity: testenv.Identity(b), Logs: true, Durable: true})
	dial := func(context.Context) (transport.Conn, error) {
		near, far := pipe.New()
		handler.HandleConn(far)
		return near, nil
	}
	return func() *client.Client {
		c, err := client.New(b.Context(), &client.Config{Identity: testenv.Identity(b), Dial: dial, Logger: quiet})
		require.NoError(b, err)
		return c
	}
}

// newHelpDesk returns a function that handles n tickets, and returns the CPU time of the client and its relay.
func newHelpDesk(b *testing.B) func(n int) time.Duration {
	ctx, login := b.Context(), newClients(b)
	desk := login()
	b.Cleanup(func() { _ = desk.Close() })
	return func(n int) (spent time.Duration) {
		for range n {
			customer := login()
			require.NoError(b, customer.Close())
			began := cpu()
			g, err := desk.NewGroup(ctx)
			require.NoError(b, err)
			talk, err := chat.Open(ctx, desk, g, nil)
			require.NoError(b, err)
			require.NoError(b, g.Add(ctx, customer.Key()))
			_, err = talk.Post(ctx, "solved")
			require.NoError(b, err)
			require.NoError(b, g.Remove(ctx, customer.Key()))
			require.NoError(b, g.Leave(ctx))
			spent += cpu() - began
		}
		return spent
	}
}

// BenchmarkTickets compares the 1,000 tickets around a client's 5,000th with the 100 around the 100th of ten others, in turns.
func BenchmarkTickets(b *testing.B) {
	var early, late time.Duration
	for b.Loop() {
		old := newHelpDesk(b)
		old(4500)
		for range 10 {
			young := newHelpDesk(b)
			young(50)
			for range 20 {
				early += young(5)
				late += old(5)
			}
		}
	}
	b.ReportMetric(early.Seconds()*1000/float64(1000*b.N), "ms/100th")
	b.ReportMetric(float64(late)/float64(early), "5000th/100th")
}

// BenchmarkPeers writes to new peers until the client's store in memory is full. That is sized for a memory limit of 256 MiB.
func BenchmarkPeers(b *testing.B) {
	for b.Loop() {
		login := newClients(b)
		require.NoError(b, login().Close()) // the relay chooses its own limits first
		limit := debug.SetMemoryLimit(256 << 20)
		c := login()
		debug.SetMemoryLimit(limit)
		for peers := 0; ; peers++ {
			peer := login()
			require.NoError(b, peer.Close())
			_, err := c.Send(b.Context(), peer.Key(), client.Text("hello"))
			if err != nil {
				require.ErrorIs(b, err, inbox.ErrStorageFull)
				b.ReportMetric(float64(peers), "peers")
				break
			}
		}
		require.NoError(b, c.Close())
	}
}
