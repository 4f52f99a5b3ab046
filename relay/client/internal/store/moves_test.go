package store

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
)

func FuzzMove(f *testing.F) {
	f.Add(encodeMove(&Move{Serial: 2, Members: []crypto.PublicKey{{1}, {2}}}))
	f.Add([]byte{moveVersion + 1, 0, 0, 0, 2, 0, 0, 0, 0})
	f.Fuzz(func(t *testing.T, b []byte) {
		if m := decodeMove(b); m != nil {
			require.Equal(t, b, encodeMove(m))
		}
	})
}
