package channel_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/channel"
	"github.com/sotto-relay/sotto/relay/relaytest"
)

// dialMany returns Alice's ends of n channels to Bob's service "test".
func (r *rig) dialMany(t *testing.T, n int) (channels []*channel.Channel) {
	r.listen(t, "test")
	for range n {
		c, err := r.alice.Dial(t.Context(), r.Bob.Key(), "test")
		require.NoError(t, err)
		channels = append(channels, c)
	}
	time.Sleep(time.Second) // until they are quiet
	return channels
}

// anotherBob starts a process with Bob's key that listens for "test".
func (r *rig) anotherBob(t *testing.T) {
	_, err := newMux(t, r.Peer(t, r.Bob.Identity), nil).Listen(t.Context(), "test", channel.AllowAll)
	require.NoError(t, err)
}

func secondary(o *relaytest.PairOptions) *relaytest.PairOptions {
	configure := o.Client
	o.Client = func(c *client.Config) {
		configure(c)
		c.Secondary = true
	}
	return o
}

func TestRestartedListenerEndsIdleChannels(t *testing.T) {
	for _, relayNotices := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			p := new(tap)
			r := newRig(t, secondary(p.options()), nil)
			channels := r.dialMany(t, 20)
			old := p.recorded(frame.ChannelAccept)[0]
			b, _ := frame.DecodeBrep(old.message)
			accept, _ := frame.DecodeChannel(b.Payload)
			p.setFilter(func(f frame.Channel) bool { return f.From != accept.From })
			if relayNotices {
				require.NoError(t, r.Bob.Close())
			}
			time.Sleep(20 * time.Second)
			require.NoError(t, channels[0].Err(), "BOUNCE ends nothing")

			r.anotherBob(t)
			start := time.Now()
			for _, c := range channels {
				expectError(t, c, channel.ErrRestarted)
			}
			require.Less(t, time.Since(start), 5*time.Second)
		})
	}
}

func TestAnotherListenerDoesNotEndAChannel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := new(tap)
		r := newRig(t, secondary(p.options()), nil)
		a, b := r.connect(t)
		r.anotherBob(t)
		time.Sleep(6 * time.Second)
		p.setFilter(func(f frame.Channel) bool { return f.Kind != frame.ChannelRecord })
		time.Sleep(time.Minute)
		require.NotEmpty(t, p.recorded(frame.ChannelGone))
		p.setFilter(nil)
		send(t, a, "still here")
		expect(t, b, "still here")
	})
}

func TestGoneIsRateLimited(t *testing.T) {
	withTap(t, func(t *testing.T, r *rig, p *tap) {
		r.dialMany(t, 1)
		p.setFilter(func(f frame.Channel) bool { return f.Kind != frame.ChannelRecord })
		time.Sleep(10 * time.Second)
		queries := p.recorded(frame.ChannelQuery)
		require.Empty(t, p.recorded(frame.ChannelGone), "the listener knows the channel")
		queries[0].message[frame.BrepHeaderSize+frame.ChannelHeaderSize-1]++ // another channel
		for range 150 {
			replay(t, queries[:1])
		}
		require.Len(t, p.recorded(frame.ChannelGone), 128)
	})
}

func TestIdleChannelsShareTheirPings(t *testing.T) {
	withTap(t, func(t *testing.T, r *rig, p *tap) {
		r.dialMany(t, 50)
		before := len(p.recorded(0))
		time.Sleep(20 * time.Second)
		require.LessOrEqual(t, len(p.recorded(0))-before, 16)
	})
}

func TestDialWait(t *testing.T) {
	testenv.Medium(t)
	synctest.Test(t, func(t *testing.T) {
		p := relaytest.NewPair(t, nil)
		r := &rig{
			Pair:  p,
			alice: newMux(t, p.Alice, &channel.Options{DialWait: 10 * time.Second, MaxChannelsPerPeer: 8}),
			bob:   newMux(t, p.Bob, &channel.Options{MaxChannelsPerPeer: 4}),
		}
		dial := func() (*channel.Channel, error) { return r.alice.Dial(t.Context(), r.Bob.Key(), "test") }
		start := time.Now()
		_, err := dial()
		require.ErrorIs(t, err, channel.ErrNotHere)
		require.InDelta(t, 11, time.Since(start).Seconds(), 1)

		const count = 20
		for range count {
			go func() {
				if c, err := dial(); assert.NoError(t, err) {
					assert.NoError(t, c.Send(t.Context(), []byte("hello")))
				}
			}()
		}
		time.Sleep(5 * time.Second)
		l := r.listen(t, "test")
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		for i := range count {
			c, err := l.Accept(ctx)
			require.NoError(t, err)
			expect(t, c, "hello")
			if i < count-4 {
				time.AfterFunc(5*time.Second, c.Abort)
			}
		}
		_, err = dial()
		require.ErrorIs(t, err, channel.ErrBusy)
		require.ErrorContains(t, err, "MaxChannelsPerPeer")
	})
}

// Both handshakes are accepted while there is one place, so the listener turns one down afterwards.
func TestDialWaitOutlastsALateRefusal(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := relaytest.NewNetwork(t, 1)
		p := relaytest.NewPair(t, &relaytest.PairOptions{Network: network})
		r := &rig{p, newMux(t, p.Alice, &channel.Options{DialWait: time.Second}), newMux(t, p.Bob, &channel.Options{MaxChannelsPerPeer: 2})}
		first := r.dialMany(t, 1)[0]
		network.Set(relaytest.Faults{Delay: 10 * time.Millisecond}, relaytest.Faults{})
		dialed := make(chan *channel.Channel, 2)
		for range 2 {
			go func() {
				c, err := r.alice.Dial(t.Context(), r.Bob.Key(), "test")
				assert.NoError(t, err)
				dialed <- c
			}()
		}
		time.Sleep(10 * time.Second)
		first.Abort()
		time.Sleep(10 * time.Second)
		require.NoError(t, (<-dialed).Err())
		require.NoError(t, (<-dialed).Err())
	})
}

func TestAbortAfterDelivery(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		a, b := r.connect(t)
		text := string(make([]byte, channel.MaxMessage))
		send(t, a, text)
		a.AbortAfterDelivery()
		expect(t, b, text)
		expectError(t, b, channel.ErrAborted)

		a, _ = r.connect(t)
		for range 3 {
			send(t, a, text[:900_000])
		}
		a.AbortAfterDelivery()
		<-a.Done()
		require.ErrorIs(t, a.Err(), channel.ErrTimeout, "the peer reads nothing")
	})
}
