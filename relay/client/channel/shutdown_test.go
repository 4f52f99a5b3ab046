package channel_test

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/client/channel"
	"github.com/sotto-relay/sotto/relay/client/channel/internal/protocol"
	"github.com/sotto-relay/sotto/relay/relaytest"
)

// The shutdown begins during each step of dialing, and while calls are running.
func TestCallsMoveToAnotherReplica(t *testing.T) {
	testenv.Medium(t)
	for after := time.Duration(0); after < 700*time.Millisecond; after += 70 * time.Millisecond {
		synctest.Test(t, func(t *testing.T) {
			network := relaytest.NewNetwork(t, 1)
			r := newRig(t, &relaytest.PairOptions{Network: network, Client: func(c *client.Config) { c.SharedIdentity = true }}, nil)
			var handled atomic.Int64
			handler := func(ctx context.Context, _ crypto.PublicKey, request []byte) ([]byte, error) {
				handled.Add(1)
				time.Sleep(300 * time.Millisecond)
				return request, ctx.Err()
			}
			serve(t, newMux(t, r.Peer(t, r.Bob.Identity), nil), handler)
			serve(t, r.bob, handler) // the last to listen gets the calls
			delay := relaytest.Faults{Delay: 50 * time.Millisecond}
			network.Set(delay, delay)

			var calls sync.WaitGroup
			for i := range 30 {
				calls.Go(func() {
					time.Sleep(time.Duration(i) * 40 * time.Millisecond)
					_, err := r.call(t.Context(), "job")
					assert.NoError(t, err, "call %d, shutdown after %v", i, after)
				})
			}
			time.Sleep(after)
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			assert.NoError(t, r.Bob.Shutdown(ctx))
			calls.Wait()
			require.EqualValues(t, 30, handled.Load())
		})
	}
}

func TestShutdownDeliversSlowAnswer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := relaytest.NewNetwork(t, 1)
		r := newRig(t, &relaytest.PairOptions{Network: network}, nil)
		stopped := make(chan error, 1)
		serve(t, r.bob, func(context.Context, crypto.PublicKey, []byte) ([]byte, error) {
			go func() { stopped <- r.Bob.Shutdown(t.Context()) }()
			return make([]byte, 256<<10), nil
		})
		slow := relaytest.Faults{Bandwidth: 8 << 10}
		network.Set(slow, slow)
		response, err := r.call(t.Context(), "report")
		require.NoError(t, err)
		require.Len(t, response, 256<<10)
		require.NoError(t, <-stopped)

		_, err = r.call(t.Context(), "report")
		requireErrors(t, err, channel.ErrNotDelivered, channel.ErrNotHere)
	})
}

func TestShutdownWithCallerThatIgnoresTheNotice(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		serve(t, r.bob, echo)
		c, err := r.alice.Dial(t.Context(), r.Bob.Key(), "test")
		require.NoError(t, err)
		encode := func(kind protocol.CallKind, id uint64) string {
			return string((&protocol.Call{Kind: kind, ID: id}).AppendHeader(nil))
		}
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		stopped := make(chan error, 1)
		go func() { stopped <- r.Bob.Shutdown(ctx) }()

		expect(t, c, encode(protocol.CallRefusal, protocol.AllCalls))
		send(t, c, encode(protocol.CallRequest, 1))
		expect(t, c, encode(protocol.CallRefusal, 1))
		require.NoError(t, <-stopped)
	})
}
