package logs

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
)

func FuzzLastingCards(f *testing.F) {
	f.Add(GetLastingRequest([][32]byte{{1}, {2}}))
	f.Add(EncodeLastingCards([][]byte{make([]byte, LastingCardSize)}))
	f.Add(EncodePutLasting(true))
	f.Fuzz(func(t *testing.T, b []byte) {
		cards, _ := DecodeLastingCards(b)
		require.LessOrEqual(t, len(cards), MaxLastingKeys)
		for _, card := range cards {
			require.Len(t, card, LastingCardSize)
		}
		var request frame.Object
		if request.Parse(b) != nil {
			require.False(t, IsLastingNew(b))
			return
		}
		keys, err := DecodeGetLastingRequest(&request)
		require.Equal(t, err == nil, len(keys) > 0)
		require.LessOrEqual(t, len(keys), MaxLastingKeys)
	})
}
