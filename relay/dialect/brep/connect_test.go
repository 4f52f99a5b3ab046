package brep

import (
	"sync"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/handshake"
	"github.com/sotto-relay/sotto/internal/brepclient"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/vectors"
	"github.com/sotto-relay/sotto/transport"
	"github.com/sotto-relay/sotto/transport/pipe"
)

// TestVectorsV1: the answer to a legacy relay is this one, byte for byte.
func TestVectorsV1(t *testing.T) {
	type vector struct {
		Seed, Challenge string
		ResponseFrame   string `json:"response_frame"`
	}
	for _, v := range vectors.Cases[vector](t, "brep_handshake_v1.json") {
		synctest.Test(t, func(t *testing.T) {
			id, err := crypto.IdentityFromSeed(vectors.Unhex(t, v.Seed))
			require.NoError(t, err)
			near, far := pipe.New()
			write := func(f *frame.Brep) {
				_, err := far.Write(transport.Binary, [][]byte{f.Append(nil)})
				require.NoError(t, err)
			}
			var wg sync.WaitGroup
			wg.Go(func() {
				write(&frame.Brep{Type: frame.TypeHandshake, Payload: vectors.Unhex(t, v.Challenge)})
				_, answer, err := far.Read()
				require.NoError(t, err)
				require.Equal(t, vectors.Unhex(t, v.ResponseFrame), answer)
				write(&frame.Brep{Type: frame.TypeHandshake, Payload: []byte{1}})
			})
			c, err := brepclient.Connect(t.Context(), near, &brepclient.ClientOptions{Identity: id, AllowLegacy: true})
			require.NoError(t, err)
			wg.Wait()
			require.NoError(t, c.Close())
		})
	}
}

func TestPinned(t *testing.T) {
	bubble(t, nil, func(t *testing.T, r *rig) {
		pin := r.Identity.Public()
		c, err := brepclient.Connect(t.Context(), r.dial(), &brepclient.ClientOptions{Identity: testenv.NumberedIdentity(1), Expect: &pin})
		require.NoError(t, err)
		require.Equal(t, handshake.Relay{Key: pin, Version: 2, Features: handshake.FeatureReceiptTokens}, c.Relay())
	})
}
