package channel_test

import (
	"context"
	"io"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/channel"
	"github.com/sotto-relay/sotto/relay/relaytest"
)

func TestMessages(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		a, b := r.connect(t)
		require.Equal(t, r.Bob.Key(), a.Peer())
		require.Equal(t, r.Alice.Key(), b.Peer())
		for _, text := range []string{"hello", "", strings.Repeat("x", channel.MaxMessage)} {
			send(t, a, text)
			expect(t, b, text)
			send(t, b, text)
			expect(t, a, text)
		}
		require.ErrorIs(t, a.Send(t.Context(), make([]byte, channel.MaxMessage+1)), channel.ErrTooLarge)

		require.NoError(t, a.CloseWrite())
		require.ErrorIs(t, a.Send(t.Context(), nil), net.ErrClosed)
		expectError(t, b, io.EOF)
		send(t, b, "the other direction is open")
		require.NoError(t, b.Close())
		expect(t, a, "the other direction is open")
		expectError(t, a, io.EOF)
		require.NoError(t, a.Close())
		expectError(t, a, net.ErrClosed)
		require.ErrorIs(t, b.Err(), net.ErrClosed)
	})
}

func TestDialFailsAtOnce(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		start := time.Now()
		l := r.listen(t, "test")
		carol := r.Peer(t, nil)
		dial := func(m *channel.Mux, key crypto.PublicKey, service string) error {
			_, err := m.Dial(t.Context(), key, service)
			return err
		}
		require.ErrorIs(t, dial(r.alice, crypto.PublicKey{1}, "test"), channel.ErrNotHere)
		require.ErrorIs(t, dial(r.alice, r.Bob.Key(), "other"), channel.ErrNotHere)
		require.ErrorIs(t, dial(newMux(t, carol, nil), r.Bob.Key(), "test"), channel.ErrRefused)
		require.ErrorContains(t, dial(r.alice, r.Bob.Key(), ""), "service name")

		require.NoError(t, r.Bob.Block(t.Context(), r.Alice.Key()))
		var refused *client.RefusedError
		require.ErrorAs(t, dial(r.alice, r.Bob.Key(), "test"), &refused)
		require.Equal(t, frame.CodeDenied, refused.Code)
		require.NoError(t, r.Bob.Unblock(t.Context(), r.Alice.Key()))

		require.NoError(t, l.Close())
		synctest.Wait()
		require.ErrorIs(t, dial(r.alice, r.Bob.Key(), "test"), channel.ErrNotHere)
		require.Zero(t, time.Since(start))
	})
}

func TestListen(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		_, err := r.bob.Listen(t.Context(), "test", nil)
		require.ErrorContains(t, err, "requires an allow function")
		l := r.listen(t, "test")
		_, err = r.bob.Listen(t.Context(), "test", channel.AllowAll)
		require.ErrorContains(t, err, "already listening")

		a, err := r.alice.Dial(t.Context(), r.Bob.Key(), "test")
		require.NoError(t, err)
		synctest.Wait()
		require.NoError(t, l.Close())
		expectError(t, a, channel.ErrAborted)
		_, err = l.Accept(t.Context())
		require.ErrorIs(t, err, net.ErrClosed)
	})
}

func TestSeveralProcessesOfOneKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, &relaytest.PairOptions{Client: func(c *client.Config) { c.Secondary = true }}, nil)
		muxes := map[string]*channel.Mux{"first": r.bob, "second": newMux(t, r.Peer(t, r.Bob.Identity), nil)}
		for service, listener := range muxes {
			l, err := listener.Listen(t.Context(), service, channel.Allow(r.Bob.Key()))
			require.NoError(t, err)
			for name, dialer := range muxes { // one of them is the listener itself
				a, err := dialer.Dial(t.Context(), r.Bob.Key(), service)
				require.NoError(t, err)
				b, err := l.Accept(t.Context())
				require.NoError(t, err)
				send(t, a, name)
				send(t, b, service)
				expect(t, b, name)
				expect(t, a, service)
			}
		}
	})
}

func TestChannelsAreLimited(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		small := newMux(t, r.Bob, &channel.Options{MaxChannels: 3, MaxChannelsPerPeer: 2})
		_, err := small.Listen(t.Context(), "test", channel.AllowAll)
		require.NoError(t, err)
		carol := newMux(t, r.Peer(t, nil), nil)
		dial := func(m *channel.Mux, want error) *channel.Channel {
			t.Helper()
			c, err := m.Dial(t.Context(), r.Bob.Key(), "test")
			require.ErrorIs(t, err, want)
			synctest.Wait()
			return c
		}
		first := dial(r.alice, nil)
		dial(r.alice, nil)
		dial(r.alice, channel.ErrBusy)
		dial(carol, nil)
		dial(carol, channel.ErrBusy)
		require.NoError(t, first.Close())
		synctest.Wait()
		expectError(t, dial(carol, nil), channel.ErrBusy) // nobody has accepted the three before it

		r.listen(t, "other")
		dialer := newMux(t, r.Alice, &channel.Options{MaxChannels: 2})
		for _, want := range []error{nil, nil, channel.ErrBusy} {
			_, err := dialer.Dial(t.Context(), r.Bob.Key(), "other")
			require.ErrorIs(t, err, want, "the limits apply to dialing too")
		}
	})
}

func TestStalledReaderHoldsUpOnlyItsChannel(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		stalled, reader := r.connect(t)
		a, b := r.connect(t)
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute)
		defer cancel()
		message, count := make([]byte, 100_000), 0
		for stalled.Send(ctx, message) == nil {
			count++
		}
		require.InDelta(t, 4<<20, count*len(message), 200_000)

		send(t, a, "passes")
		expect(t, b, "passes")
		require.ErrorIs(t, stalled.Close(), context.DeadlineExceeded)
		for range count {
			expect(t, reader, string(message))
		}
		expectError(t, reader, io.EOF)
	})
}

func TestOnlyCloseYieldsEOF(t *testing.T) {
	for _, c := range []struct {
		want error
		end  func(*rig, *channel.Channel)
	}{
		{io.EOF, func(_ *rig, c *channel.Channel) { c.Close() }},
		{channel.ErrAborted, func(_ *rig, c *channel.Channel) { c.Abort() }},
		{channel.ErrAborted, func(r *rig, _ *channel.Channel) { r.alice.Close() }},
		{channel.ErrAborted, func(r *rig, _ *channel.Channel) { r.Alice.Close() }},
	} {
		inRig(t, func(t *testing.T, r *rig) {
			want, end := c.want, c.end
			a, b := r.connect(t)
			send(t, a, "the last")
			synctest.Wait()
			end(r, a)
			synctest.Wait()
			require.Error(t, a.Send(t.Context(), nil))
			expect(t, b, "the last")
			expectError(t, b, want)
			if want == io.EOF {
				want = channel.ErrPeerClosed
			}
			require.ErrorIs(t, b.Send(t.Context(), nil), want)
			<-b.Done()
			require.ErrorIs(t, b.Err(), want)
		})
	}
}

func TestClosingTheClientFinishesClosedChannels(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := relaytest.NewNetwork(t, 1)
		r := newRig(t, &relaytest.PairOptions{Network: network}, nil)
		a, b := r.connect(t)
		network.Set(relaytest.Faults{Delay: 100 * time.Millisecond}, relaytest.Faults{})
		conn, start := a.NetConn(), time.Now()
		_, err := conn.Write(make([]byte, 200_000))
		require.NoError(t, err)
		require.NoError(t, conn.Close())
		require.Zero(t, time.Since(start), "net/http closes a connection to enforce a timeout")
		require.NoError(t, r.Alice.Close())
		all, err := io.ReadAll(b.NetConn())
		require.NoError(t, err)
		require.Len(t, all, 200_000)
	})
}

func TestCloseDoesNotWaitForAPeerThatIsGone(t *testing.T) {
	withTap(t, func(t *testing.T, r *rig, p *tap) {
		a, _ := r.connect(t)
		synctest.Wait()
		p.dropFirst(1, frame.ChannelRecord) // Bob's ABORT
		require.NoError(t, r.Bob.Close())
		synctest.Wait()
		start := time.Now()
		require.NoError(t, a.Close())
		require.NoError(t, r.alice.Close())
		require.Zero(t, time.Since(start))
	})
}

func TestMuxEndsWithItsClient(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		_, b := r.connect(t)
		l := r.listen(t, "test")
		require.NoError(t, r.Bob.Close())
		expectError(t, b, client.ErrClosed)
		_, err := l.Accept(t.Context())
		require.ErrorIs(t, err, client.ErrClosed)
		_, err = r.bob.Dial(t.Context(), r.Alice.Key(), "test")
		require.ErrorIs(t, err, client.ErrClosed)

		require.NoError(t, r.alice.Close())
		_, err = r.alice.Listen(t.Context(), "test", channel.AllowAll)
		require.ErrorIs(t, err, net.ErrClosed)
	})
}

func TestTrafficBehindUnreadLetters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t, &relaytest.PairOptions{Client: acceptUnsealed}, nil)
		require.NoError(t, r.Bob.PublishCard(t.Context()))
		for _, sender := range []*relaytest.Peer{r.Peer(t, nil), r.Peer(t, nil)} {
			for range 150 {
				_, err := sender.Send(t.Context(), r.Bob.Key(), client.Text("unread"), client.Clear(), client.NoWait())
				require.NoError(t, err)
			}
		}
		time.Sleep(time.Minute)
		require.EqualValues(t, 256, r.Bob.Stats().Letters, "the window is full")
		a, b := r.connect(t)
		send(t, a, "passes")
		expect(t, b, "passes")
		require.Zero(t, r.Bob.Stats().Dropped)
	})
}
