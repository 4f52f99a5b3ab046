package channel_test

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/channel"
	"github.com/sotto-relay/sotto/relay/relaytest"
	"github.com/sotto-relay/sotto/transport"
)

// A tap sees the frames that clients write, and may drop or repeat them as a hostile relay could.
type tap struct {
	mu      sync.Mutex
	filter  func(f frame.Channel) (pass bool) // nil passes everything
	frames  []tapped                          // the channel frames so far
	rewrite func(message []byte) []byte       // if not nil, changes what clients read
}

type tapped struct {
	conn    *tappedConn
	kind    frame.ChannelKind
	message []byte
}

type tappedConn struct {
	transport.Conn
	tap     *tap
	writing chan struct{} // a lock
}

func (p *tap) options() *relaytest.PairOptions {
	return &relaytest.PairOptions{Client: func(c *client.Config) {
		dial := c.Dial
		c.Dial = func(ctx context.Context) (transport.Conn, error) {
			conn, err := dial(ctx)
			if err != nil {
				return nil, err
			}
			return &tappedConn{Conn: conn, tap: p, writing: make(chan struct{}, 1)}, nil
		}
	}}
}

func (c *tappedConn) Read() (transport.Kind, []byte, error) {
	kind, message, err := c.Conn.Read()
	if err == nil && c.tap.rewrite != nil {
		message = c.tap.rewrite(message)
	}
	return kind, message, err
}

func (c *tappedConn) Write(_ transport.Kind, messages [][]byte) (int, error) {
	if !c.tap.passes(c, messages[0]) {
		return 1, nil
	}
	return 1, c.write(messages[0])
}

func (c *tappedConn) write(message []byte) (err error) {
	c.writing <- struct{}{}
	defer func() { <-c.writing }()
	for n := 0; n == 0 && err == nil; {
		n, err = c.Conn.Write(transport.Binary, [][]byte{message})
	}
	return err
}

func (p *tap) passes(c *tappedConn, message []byte) bool {
	b, _ := frame.DecodeBrep(message)
	if !b.IsChannel() {
		return true
	}
	f, _ := frame.DecodeChannel(b.Payload)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.frames = append(p.frames, tapped{c, f.Kind, bytes.Clone(message)})
	return p.filter == nil || p.filter(f)
}

func (p *tap) setFilter(filter func(frame.Channel) bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.filter = filter
}

// dropFirst drops the first n frames of a kind.
func (p *tap) dropFirst(n int, kind frame.ChannelKind) {
	p.setFilter(func(f frame.Channel) bool {
		if f.Kind == kind {
			n--
			return n < 0
		}
		return true
	})
}

// recorded returns the frames of a kind so far, or of all kinds for 0.
func (p *tap) recorded(kind frame.ChannelKind) (frames []tapped) {
	synctest.Wait()
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, f := range p.frames {
		if kind == 0 || f.kind == kind {
			frames = append(frames, f)
		}
	}
	return frames
}

func replay(t *testing.T, frames []tapped) {
	for _, f := range frames {
		require.NoError(t, f.conn.SetWriteDeadline(time.Time{}))
		require.NoError(t, f.conn.write(f.message))
		synctest.Wait()
	}
}

func withTap(t *testing.T, test func(*testing.T, *rig, *tap)) {
	synctest.Test(t, func(t *testing.T) {
		p := new(tap)
		test(t, newRig(t, p.options(), nil), p)
	})
}

func TestHandshakeMessagesAreResentUnchanged(t *testing.T) {
	for _, kind := range []frame.ChannelKind{frame.ChannelOpen, frame.ChannelAccept, frame.ChannelRecord} {
		withTap(t, func(t *testing.T, r *rig, p *tap) {
			p.dropFirst(2, kind)
			_, b := r.connect(t) // Accept returns although Alice sends nothing
			require.Equal(t, r.Alice.Key(), b.Peer())
			if frames := p.recorded(kind); kind != frame.ChannelRecord {
				require.Len(t, frames, 3)
				require.Equal(t, frames[0].message, frames[2].message)
			}
		})
	}
}

func TestReplayedHandshake(t *testing.T) {
	withTap(t, func(t *testing.T, r *rig, p *tap) {
		l := r.listen(t, "test")
		a, err := r.alice.Dial(t.Context(), r.Bob.Key(), "test")
		require.NoError(t, err)
		b, err := l.Accept(t.Context())
		require.NoError(t, err)
		send(t, a, "once")
		expect(t, b, "once")
		recording := p.recorded(0)

		replay(t, recording)
		require.Len(t, p.recorded(frame.ChannelAccept), 1, "the channel is not replaced")
		send(t, a, "twice")
		expect(t, b, "twice")

		require.NoError(t, a.Close())
		time.Sleep(5 * time.Minute)
		replay(t, recording)
		accepts := p.recorded(frame.ChannelAccept)
		require.Len(t, accepts, 2)
		require.NotEqual(t, accepts[0].message, accepts[1].message, "a forgotten OPEN gets a new encapsulation")
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		defer cancel()
		_, err = l.Accept(ctx)
		require.ErrorIs(t, err, context.DeadlineExceeded)
	})
}

func TestUnfinishedHandshakesAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := new(tap)
		r := newRig(t, p.options(), &channel.Options{MaxChannelsPerPeer: 2})
		r.listen(t, "test")
		p.setFilter(func(f frame.Channel) bool { return f.Kind != frame.ChannelRecord })
		dial := func() error {
			c, err := r.alice.Dial(t.Context(), r.Bob.Key(), "test")
			if err == nil {
				c.Abort()
			}
			return err
		}
		require.NoError(t, dial())
		require.NoError(t, dial())
		require.ErrorIs(t, dial(), channel.ErrBusy)
		time.Sleep(2*time.Minute + time.Second)
		require.NoError(t, dial(), "they have expired")
	})
}

func TestRejectionsAreRateLimited(t *testing.T) {
	withTap(t, func(t *testing.T, r *rig, p *tap) {
		_, err := r.bob.Listen(t.Context(), "test", channel.Allow())
		require.NoError(t, err)
		_, err = r.alice.Dial(t.Context(), r.Bob.Key(), "test")
		require.ErrorIs(t, err, channel.ErrRefused)
		for range 70 {
			replay(t, p.recorded(frame.ChannelOpen))
		}
		require.Len(t, p.recorded(frame.ChannelReject), 50)
	})
}

func TestLostAbortIsRepeated(t *testing.T) {
	withTap(t, func(t *testing.T, r *rig, p *tap) {
		a, b := r.connect(t)
		synctest.Wait()
		p.dropFirst(1, frame.ChannelRecord)
		a.Abort()
		expectError(t, b, channel.ErrAborted)
	})
}

func TestCrossedAbortsEnd(t *testing.T) {
	withTap(t, func(t *testing.T, r *rig, p *tap) {
		a, b := r.connect(t)
		before := len(p.recorded(0))
		p.dropFirst(2, frame.ChannelRecord)
		a.Abort()
		b.Abort()
		replay(t, p.recorded(0)[before:])
		time.Sleep(time.Second)
		require.Len(t, p.recorded(0)[before:], 4, "each answers the other once")
	})
}

func TestSilentPeer(t *testing.T) {
	withTap(t, func(t *testing.T, r *rig, p *tap) {
		a, b := r.connect(t)
		send(t, a, "the last")
		synctest.Wait()
		p.setFilter(func(frame.Channel) bool { return false })
		start := time.Now()
		expect(t, b, "the last")
		expectError(t, b, channel.ErrTimeout)
		require.Equal(t, 2*time.Minute, time.Since(start))

		r.listen(t, "test")
		_, err := r.alice.Dial(t.Context(), r.Bob.Key(), "test")
		require.ErrorIs(t, err, channel.ErrTimeout)
	})
}

func TestSessionWithoutChannels(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := &tap{rewrite: func(m []byte) []byte { return bytes.ReplaceAll(m, []byte(`"channels"`), []byte(`"whatever"`)) }}
		r := newRig(t, p.options(), nil)
		start := time.Now()
		_, err := r.alice.Dial(t.Context(), r.Bob.Key(), "test")
		require.ErrorIs(t, err, channel.ErrUnsupported)
		_, err = r.bob.Listen(t.Context(), "test", channel.AllowAll)
		require.ErrorIs(t, err, channel.ErrUnsupported)
		require.Zero(t, time.Since(start))
	})
}

func TestSmallPayloadLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var disconnects atomic.Int32
		server := &relay.Server{
			Logger: slog.New(slog.DiscardHandler),
			Limits: relay.Limits{Dialects: map[string]relay.DialectLimits{"brep": {MessageBytes: frame.BrepHeaderSize + 2000}}},
		}
		r := newRig(t, &relaytest.PairOptions{Server: server, Client: countDisconnects(&disconnects)}, nil)
		a, b := r.connect(t)
		text := string(make([]byte, 100_000))
		send(t, a, text)
		expect(t, b, text)
		require.Zero(t, disconnects.Load())
	})
}

func TestTooLargeShrinksRecords(t *testing.T) {
	withTap(t, func(t *testing.T, r *rig, p *tap) {
		a, b := r.connect(t)
		first, bob := p.recorded(frame.ChannelRecord)[0], p.recorded(frame.ChannelAccept)[0].conn
		header, _ := frame.DecodeBrep(first.message)
		record, _ := frame.DecodeChannel(header.Payload)
		bounce := record.Bounce(r.Alice.Key(), frame.CodeTooLarge)
		answer := frame.Brep{Type: frame.TypeSealed, Flags: frame.FlagEphemeral, Sender: r.Bob.Key(), Payload: bounce.Append(nil)}
		for range 20 {
			replay(t, []tapped{{conn: bob, message: answer.Append(nil)}})
		}

		text := string(make([]byte, 20_000))
		send(t, a, text)
		expect(t, b, text)
		for _, f := range p.recorded(frame.ChannelRecord) {
			require.LessOrEqual(t, len(f.message), frame.BrepHeaderSize+1024)
		}
	})
}

func countDisconnects(n *atomic.Int32) func(*client.Config) {
	return func(c *client.Config) {
		c.Trace = &client.Trace{Disconnected: func(error, time.Duration) { n.Add(1) }}
	}
}

func TestReconnects(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := relaytest.NewNetwork(t, 1)
		r := newRig(t, &relaytest.PairOptions{Network: network}, nil)
		a, b := r.connect(t)
		r.listen(t, "later")
		network.Set(relaytest.Faults{Delay: 20 * time.Millisecond}, relaytest.Faults{Delay: 20 * time.Millisecond})
		const count = 500
		go func() {
			for i := range count {
				assert.NoError(t, a.Send(t.Context(), fmt.Append(nil, i)))
				time.Sleep(15 * time.Millisecond)
				if i%100 == 99 {
					network.Cut()
					time.Sleep(5 * time.Second)
				}
			}
			assert.NoError(t, a.CloseWrite())
		}()
		for i := range count {
			expect(t, b, fmt.Sprint(i))
		}
		expectError(t, b, io.EOF)
		_, err := r.alice.Dial(t.Context(), r.Bob.Key(), "later")
		require.NoError(t, err, "the service was bound again")
	})
}

// Both clients share one link of 64 kbit/s in each direction.
func TestSlowLinkIsSharedWithLetters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := new(tap)
		options := p.options()
		options.Network = relaytest.NewNetwork(t, 1)
		r := newRig(t, options, nil)
		require.NoError(t, r.Bob.PublishCard(t.Context()))
		a, b := r.connect(t)
		slow := relaytest.Faults{Bandwidth: 8000, Delay: 50 * time.Millisecond, Buffer: 4 << 20}
		options.Network.Set(slow, slow)

		text := string(make([]byte, channel.MaxMessage))
		send(t, a, text)
		for range 3 {
			time.Sleep(20 * time.Second)
			start := time.Now()
			_, err := r.Alice.Send(t.Context(), r.Bob.Key(), client.Text("between"))
			require.NoError(t, err)
			require.Less(t, time.Since(start), 10*time.Second)
		}
		expect(t, b, text)

		sent := 0
		for _, f := range p.recorded(frame.ChannelRecord) {
			if b, _ := frame.DecodeBrep(f.message); b.Sender == r.Alice.Key() {
				sent += len(f.message)
			}
		}
		require.Less(t, sent, len(text)*115/100, "headers and padding, but no resends")
	})
}

func TestChannelOutlastsLargeLettersOnASlowLink(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := relaytest.NewNetwork(t, 1)
		r := newRig(t, &relaytest.PairOptions{Network: network}, nil)
		a, b := r.connect(t)
		network.Set(relaytest.Faults{Bandwidth: 8000, Buffer: 4 << 20}, relaytest.Faults{})
		for range 16 {
			_, err := r.Alice.Send(t.Context(), r.Bob.Key(), client.Raw(make([]byte, 256<<10)), client.Clear(), client.NoWait())
			require.NoError(t, err)
		}
		synctest.Wait()
		start := time.Now()
		send(t, a, "between")
		expect(t, b, "between")
		require.Less(t, time.Since(start), 35*time.Second, "it waits for one letter")
	})
}

func TestBulkLettersAndChannelsShareALink(t *testing.T) {
	testenv.Medium(t)
	bandwidths := []int{500 << 10, 2 << 20}
	if testenv.Quick() {
		bandwidths = bandwidths[:1]
	}
	for _, bandwidth := range bandwidths {
		synctest.Test(t, func(t *testing.T) {
			network := relaytest.NewNetwork(t, 1)
			r := newRig(t, &relaytest.PairOptions{Network: network, Client: acceptUnsealed}, nil)
			a, b := r.connect(t)
			network.Set(relaytest.Faults{Bandwidth: bandwidth, Delay: 10 * time.Millisecond, Buffer: 256 << 10}, relaytest.Faults{})
			ctx, cancel := context.WithTimeout(t.Context(), time.Duration(16<<20/bandwidth)*time.Second)
			defer cancel()

			block := make([]byte, 256<<10)
			var letters, messages int
			var wg sync.WaitGroup
			for _, step := range []func() error{
				func() error { return a.Send(ctx, block) },
				func() error { _, err := b.Receive(ctx); messages++; return err },
				func() error {
					_, err := r.Alice.Send(ctx, r.Bob.Key(), client.Raw(block), client.Clear(), client.NoWait())
					return err
				},
				func() error {
					return r.Bob.Handle(ctx, func(context.Context, *client.Letter) error { letters++; return nil })
				},
			} {
				wg.Go(func() {
					for step() == nil && ctx.Err() == nil {
					}
				})
			}
			wg.Wait()
			t.Logf("%d letters and %d messages", letters, messages)
			require.Greater(t, min(letters, messages), (letters+messages)/6)
		})
	}
}

func TestDefaultLimitsPaceButDoNotDisconnect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var disconnects atomic.Int32
		r := newRig(t, &relaytest.PairOptions{Client: countDisconnects(&disconnects)}, nil)
		a, b := r.connect(t)
		const burst, rate = 16 << 20, 16 << 20
		size := 64 << 20
		if testenv.Quick() {
			size = 20 << 20
		}
		start := time.Now()
		go func() {
			conn, chunk := a.NetConn(), make([]byte, 4096)
			for range size / len(chunk) {
				if _, err := conn.Write(chunk); err != nil {
					assert.NoError(t, err)
					return
				}
			}
		}()
		_, err := io.CopyN(io.Discard, b.NetConn(), int64(size))
		require.NoError(t, err)
		require.InDelta(t, float64(size-burst)/rate, time.Since(start).Seconds(), 0.3)
		require.Zero(t, disconnects.Load())
	})
}
