package channel_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client/channel"
	"github.com/sotto-relay/sotto/relay/client/channel/internal/protocol"
)

func TestIdleChannelsOfACallerGiveWay(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		caller := newMux(t, r.Alice, &channel.Options{MaxChannels: 2})
		opens := make([]int, 5)
		for i := range opens {
			l, err := r.bob.Listen(t.Context(), fmt.Sprint(i), func(crypto.PublicKey) bool {
				opens[i]++
				return true
			})
			require.NoError(t, err)
			go l.Serve(echo)
		}
		for _, service := range "010203040" {
			_, err := caller.Call(t.Context(), r.Bob.Key(), string(service), nil)
			require.NoError(t, err)
			time.Sleep(time.Millisecond)
		}
		require.Equal(t, []int{1, 1, 1, 1, 1}, opens, "the one that is used most has stayed")
	})
}

func TestIdleChannelsOfAListenerGiveWayInTime(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		slow := func(_ context.Context, _ crypto.PublicKey, request []byte) ([]byte, error) {
			if len(request) > 0 {
				time.Sleep(time.Minute)
			}
			return request, nil
		}
		serve(t, newMux(t, r.Bob, &channel.Options{MaxChannels: 16}), slow)
		var oldest sync.WaitGroup
		oldest.Go(func() {
			_, err := r.call(t.Context(), "slow")
			assert.NoError(t, err)
		})
		for range 20 {
			time.Sleep(100 * time.Millisecond)
			ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
			_, err := newMux(t, r.Alice, nil).Call(ctx, r.Bob.Key(), "test", nil)
			cancel()
			assert.NoError(t, err)
		}
		oldest.Wait()
	})
}

func TestCallerThatDoesNotGiveWayIsAborted(t *testing.T) {
	inRig(t, func(t *testing.T, r *rig) {
		serve(t, newMux(t, r.Bob, &channel.Options{MaxChannels: 1}), echo)
		c, err := r.alice.Dial(t.Context(), r.Bob.Key(), "test")
		require.NoError(t, err)
		synctest.Wait()
		encode := func(kind protocol.CallKind, id uint64) string {
			return string((&protocol.Call{Kind: kind, ID: id}).AppendHeader(nil))
		}
		var next sync.WaitGroup
		next.Go(func() {
			_, err := r.call(t.Context(), "next")
			assert.NoError(t, err)
		})

		expect(t, c, encode(protocol.CallRefusal, protocol.AllCalls))
		time.Sleep(time.Second / 2) // as on a slow link
		send(t, c, encode(protocol.CallRequest, 1))
		expect(t, c, encode(protocol.CallResponse, 1))
		expectError(t, c, channel.ErrBusy)
		next.Wait()
	})
}
