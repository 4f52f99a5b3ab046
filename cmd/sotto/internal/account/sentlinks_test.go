//go:build long || medium

package account

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/input"
)

func FuzzSentLink(f *testing.F) {
	l := SentLink{Code: [16]byte{1}, Relay: "wss://h/a", Name: "a #\n\"", Size: 5, Expires: time.Unix(6, 0)}
	require.Equal(f, &l, decodeSentLink(input.Line{Text: "id = " + l.encode()}))
	f.Add("id = " + l.encode())
	f.Fuzz(func(t *testing.T, text string) {
		if l := decodeSentLink(input.Line{Text: text}); l != nil {
			require.Equal(t, l, decodeSentLink(input.Line{Text: l.ID() + " = " + l.encode()}))
		}
	})
}
