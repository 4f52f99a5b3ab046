//go:build long || medium

package forward

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
)

func FuzzParseForward(f *testing.F) {
	f.Add([]byte(`{"version":1,"relay":"wss://relay.example.org","relay_key":"` + testenv.NumberedIdentity(1).String() + `"}`))
	f.Add([]byte(`{"version":2,"relay":"a"}`))
	f.Fuzz(func(t *testing.T, item []byte) {
		if parsed := parse(item); parsed != nil {
			require.Equal(t, version, parsed.Version)
			require.NotEmpty(t, parsed.Relay+parsed.Returned)
		}
	})
}
