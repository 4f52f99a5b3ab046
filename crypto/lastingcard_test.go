package crypto

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"
)

func lastingCardOf(t testing.TB, seed byte) (*Identity, *LastingCard, *OpenKey) {
	id, err := IdentityFromSeed(bytes.Repeat([]byte{seed}, 32))
	require.NoError(t, err)
	card, key, err := id.LastingCard()
	require.NoError(t, err)
	return id, card, key
}

func TestLastingCard(t *testing.T) {
	alice, card, _ := lastingCardOf(t, 1)
	bob, _, bobsKey := lastingCardOf(t, 2)
	// Stored key blocks depend on the derivation. The SDK's tests have the same digest.
	require.Equal(t, "8b31cee0c1a90cdf94104e02717a09d27da33933c4baa07ecc81303d44c496f1", fmt.Sprintf("%x", sha256.Sum256(card.Bytes())))

	parsed, err := ParseLastingCard(card.Bytes())
	require.NoError(t, err)
	require.Equal(t, alice.Public(), parsed.Identity())
	payload, signature, err := Seal(bob, parsed.SealKey(), [16]byte{1}, Content{Type: Raw, Data: []byte("key")})
	require.NoError(t, err)
	_, _, otherDevice := lastingCardOf(t, 1)
	content, err := OpenSealed(bob.Public(), [16]byte{1}, &signature, payload, otherDevice)
	require.NoError(t, err)
	require.Equal(t, "key", string(content.Data))
	_, err = OpenSealed(bob.Public(), [16]byte{1}, &signature, payload, bobsKey)
	require.Error(t, err)

	for _, at := range []int{0, 1, 40, lastingSize - 1} {
		damaged := card.Bytes()
		damaged[at] ^= 1
		_, err = ParseLastingCard(damaged)
		require.Error(t, err, at)
	}
}

func FuzzParseLastingCard(f *testing.F) {
	_, card, _ := lastingCardOf(f, 1)
	f.Add(card.Bytes())
	f.Fuzz(func(t *testing.T, b []byte) {
		c, err := ParseLastingCard(b)
		if err == nil {
			require.Equal(t, b, c.Bytes())
		}
	})
}
