package channel_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/channel"
	"github.com/sotto-relay/sotto/relay/client/channel/internal/protocol"
)

// serve has m handle the service "test" until the test ends.
func serve(t *testing.T, m *channel.Mux, h channel.Handler) *channel.Listener {
	l, err := m.Listen(t.Context(), "test", channel.AllowAll)
	require.NoError(t, err)
	done := make(chan struct{})
	go func() {
		defer close(done)
		assert.Error(t, l.Serve(h))
	}()
	t.Cleanup(func() {
		l.Close()
		<-done
	})
	return l
}

func echo(_ context.Context, _ crypto.PublicKey, request []byte) ([]byte, error) { return request, nil }

func (r *rig) call(ctx context.Context, request string) (string, error) {
	response, err := r.alice.Call(ctx, r.Bob.Key(), "test", []byte(request))
	return string(response), err
}

func requireErrors(t *testing.T, err error, all ...error) {
	t.Helper()
	for _, want := range all {
		require.ErrorIs(t, err, want)
	}
}

func TestConcurrentCallsShareAChannel(t *testing.T) {
	withTap(t, func(t *testing.T, r *rig, p *tap) {
		serve(t, r.bob, func(_ context.Context, from crypto.PublicKey, request []byte) ([]byte, error) {
			assert.Equal(t, r.Alice.Key(), from)
			time.Sleep(time.Second)
			return request, nil
		})
		start := time.Now()
		var wg sync.WaitGroup
		for i := range 300 {
			wg.Go(func() {
				response, err := r.call(t.Context(), fmt.Sprint(i))
				assert.NoError(t, err)
				assert.Equal(t, fmt.Sprint(i), response)
			})
		}
		wg.Wait()
		require.InDelta(t, 3, time.Since(start).Seconds(), 0.1, "128 at a time")
		large := strings.Repeat("x", channel.MaxCallBody)
		response, err := r.call(t.Context(), large)
		require.NoError(t, err)
		require.True(t, response == large)
		require.Len(t, p.recorded(frame.ChannelOpen), 1)

		time.Sleep(61 * time.Second)
		before := len(p.recorded(0))
		time.Sleep(time.Hour)
		require.Len(t, p.recorded(0), before, "the idle channel was closed")
		_, err = r.call(t.Context(), "")
		require.NoError(t, err)
	})
}

func TestCallErrors(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		_, err := r.call(t.Context(), "")
		requireErrors(t, err, channel.ErrNotDelivered, channel.ErrNotHere)
		_, err = r.call(t.Context(), strings.Repeat("x", channel.MaxCallBody+1))
		requireErrors(t, err, channel.ErrNotDelivered, channel.ErrTooLarge)

		serve(t, r.bob, func(_ context.Context, _ crypto.PublicKey, request []byte) ([]byte, error) {
			if len(request) == 0 {
				return make([]byte, channel.MaxCallBody+1), nil
			}
			return nil, errors.New(string(request))
		})
		for request, want := range map[string]string{
			"no\x1b[2J":                     "no\x1b[2J",
			"x" + strings.Repeat("é", 1000): "x" + strings.Repeat("é", 511),
			"":                              "the response has 1048564 bytes, but the limit is 1048563",
		} {
			_, err = r.call(t.Context(), request)
			require.Equal(t, &channel.RemoteError{Message: want}, err)
			require.NotContains(t, err.Error(), "\x1b")
		}
	})
}

func TestDeadlineAndCancellationReachTheHandler(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		deadlines := make(chan time.Time, 1)
		l := serve(t, r.bob, func(ctx context.Context, _ crypto.PublicKey, _ []byte) ([]byte, error) {
			<-ctx.Done()
			deadline, _ := ctx.Deadline()
			deadlines <- deadline
			return nil, ctx.Err()
		})
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := r.call(ctx, "")
		requireErrors(t, err, channel.ErrOutcomeUnknown, client.ErrOutcomeUnknown, context.DeadlineExceeded)
		require.WithinDuration(t, time.Now(), <-deadlines, time.Millisecond)
		_, err = r.call(ctx, "")
		requireErrors(t, err, channel.ErrNotDelivered, context.DeadlineExceeded)

		ctx, cancel = context.WithCancel(t.Context())
		time.AfterFunc(time.Second, cancel)
		_, err = r.call(ctx, "")
		requireErrors(t, err, channel.ErrOutcomeUnknown, context.Canceled)
		start := time.Now()
		require.Zero(t, <-deadlines)
		require.Zero(t, time.Since(start))

		time.AfterFunc(time.Second, func() { l.Close() })
		_, err = r.call(t.Context(), "")
		requireErrors(t, err, channel.ErrOutcomeUnknown, channel.ErrPeerClosed)
		require.ErrorIs(t, l.Serve(echo), net.ErrClosed)
	})
}

func TestBusyHandlerRefuses(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		release := make(chan struct{})
		var runs atomic.Int32
		serve(t, r.bob, func(context.Context, crypto.PublicKey, []byte) ([]byte, error) {
			if runs.Add(1) <= 256 {
				<-release
			}
			return nil, nil
		})
		defer close(release)
		for range 256 {
			ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
			_, err := r.call(ctx, "")
			cancel()
			require.ErrorIs(t, err, channel.ErrOutcomeUnknown)
		}
		_, err := r.call(t.Context(), "")
		requireErrors(t, err, channel.ErrNotDelivered, channel.ErrBusy)
		require.EqualValues(t, 256, runs.Load())

		_, err = newMux(t, r.Peer(t, nil), nil).Call(t.Context(), r.Bob.Key(), "test", nil)
		require.NoError(t, err, "other peers are not affected")
	})
}

func TestCallersThatDoNotReadDelayNobody(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		response := make([]byte, 64<<10)
		serve(t, r.bob, func(context.Context, crypto.PublicKey, []byte) ([]byte, error) { return response, nil })
		for range 3 {
			c, err := newMux(t, r.Peer(t, nil), nil).Dial(t.Context(), r.Bob.Key(), "test")
			require.NoError(t, err)
			for id := range uint64(1100) {
				require.NoError(t, c.Send(t.Context(), (&protocol.Call{Kind: protocol.CallRequest, ID: id + 1}).AppendHeader(nil)))
			}
		}
		time.Sleep(10 * time.Second)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := r.call(ctx, "")
		require.NoError(t, err)
	})
}

func TestCallRunsOnce(t *testing.T) {
	withTap(t, func(t *testing.T, r *rig, p *tap) {
		var runs atomic.Int32
		serve(t, r.bob, func(context.Context, crypto.PublicKey, []byte) ([]byte, error) {
			p.dropFirst(3, frame.ChannelRecord) // the response and the first probes
			return fmt.Append(nil, runs.Add(1)), nil
		})
		response, err := r.call(t.Context(), "pay")
		require.NoError(t, err)
		require.Equal(t, "1", response)
		recording := p.recorded(0)
		for range 3 { // while the channel is open, after it was closed, and after it was forgotten
			replay(t, recording)
			time.Sleep(150 * time.Second)
		}
		require.EqualValues(t, 1, runs.Load())
	})
}

func TestCallsAfterTheServerWasKilled(t *testing.T) {
	withTap(t, func(t *testing.T, r *rig, p *tap) {
		serve(t, r.bob, echo)
		_, err := r.call(t.Context(), "")
		require.NoError(t, err)
		time.Sleep(time.Second) // until the channel is quiet
		p.setFilter(func(frame.Channel) bool { return false })
		require.NoError(t, r.Bob.Close())
		p.setFilter(nil)
		serve(t, newMux(t, r.Peer(t, r.Bob.Identity), nil), echo)

		first := make(chan error)
		go func() {
			_, err := r.call(t.Context(), "")
			first <- err
		}()
		synctest.Wait()
		start := time.Now()
		_, err = r.call(t.Context(), "")
		require.NoError(t, err, "it uses a new channel")
		require.Zero(t, time.Since(start))
		requireErrors(t, <-first, channel.ErrOutcomeUnknown, channel.ErrRestarted)
		require.Zero(t, time.Since(start))
	})
}

func TestCallsAndMessagesDoNotMix(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		l := serve(t, r.bob, echo)
		a, err := r.alice.Dial(t.Context(), r.Bob.Key(), "test")
		require.NoError(t, err)
		send(t, a, "this is not a call")
		expectError(t, a, channel.ErrAborted)

		l.Close()
		l = r.listen(t, "test")
		go func() {
			if b, err := l.Accept(t.Context()); assert.NoError(t, err) {
				assert.NoError(t, b.Send(t.Context(), []byte("this is not a response")))
			}
		}()
		_, err = r.call(t.Context(), "")
		require.ErrorContains(t, err, "the service does not handle calls")
	})
}
