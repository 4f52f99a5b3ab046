package logs

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
)

func FuzzDecodeMove(f *testing.F) {
	f.Add(EncodeMove(PutMoveVerb, []byte{1, 2}))
	f.Add(GetMoveRequest(Group{1}))
	f.Add([]byte(`{"move":7}`))
	f.Fuzz(func(t *testing.T, b []byte) {
		var o frame.Object
		if o.Parse(b) != nil {
			return
		}
		_, _ = DecodeGetMoveRequest(&o)
		move, err := DecodeMove(&o)
		if err != nil {
			return
		}
		require.NoError(t, o.Parse(EncodeMove(GetMoveVerb, move)))
		again, err := DecodeMove(&o)
		require.NoError(t, err)
		require.Equal(t, move, again)
	})
}
