package linkframe

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
)

func FuzzDecodeLinkCard(f *testing.F) {
	f.Add(make([]byte, 40))
	for _, c := range []LinkCard{
		{Number: 7, StoredFiles: true, Card: []byte("card")}, {Legacy: true}, {Erased: true},
	} {
		f.Add(c.Append(nil))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		c, err := DecodeLinkCard(b)
		if len(b) < 41 {
			require.ErrorIs(t, err, frame.ErrMalformed)
			return
		}
		require.NoError(t, err)
		want := bytes.Clone(b)
		want[40] &= 7 // unknown flags are dropped
		require.Equal(t, want, c.Append(nil))
	})
}
