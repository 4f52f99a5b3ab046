package locate

import (
	"bytes"
	"crypto/sha256"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/mesh/internal/meshtest"
)

func TestOwners(t *testing.T) {
	for range 200 {
		n := rand.IntN(40)
		keys := make([]crypto.PublicKey, n)
		for i := range keys {
			keys[i] = meshtest.Key(rand.Int())
		}
		client := meshtest.Key(rand.Int())
		got := Owners(client, keys)
		hash := func(k crypto.PublicKey) []byte {
			h := sha256.Sum256(append(k[:], client[:]...))
			return h[:]
		}
		slices.SortFunc(keys, func(a, b crypto.PublicKey) int { return -bytes.Compare(hash(a), hash(b)) })
		require.Equal(t, keys[:min(n, 3)], got)
	}
}
