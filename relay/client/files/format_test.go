package files

import (
	"crypto/sha256"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/wire/fileframe"
	"github.com/sotto-relay/sotto/internal/wire/fileref"
)

// Files and references that users have stored must stay readable. The expected values were computed from
// the specification with Node's cryptography, for a relay whose key is zero.
func TestFormatIsStable(t *testing.T) {
	const (
		wantRef    = "AQAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAvGA_5kR-0OFHA2TAJhEuVgEAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAyyiDH2XHCpIpub9cXTsr34bWsf63fq7f3h-mATCGejAAAAAAAAERcAAAAAA4bVGQrYuGDg"
		wantSealed = "fd6dbc8712f64cb5289b9fe299dbf56812d287da8f54483d468ca222da08c4a2"
	)
	inWorld(t, nil, func(w *world) {
		header, err := encodeHeader("a.txt", "text/plain")
		require.NoError(w, err)
		key, token := [32]byte{1}, Token{2}
		u := &upload{
			plaintext: newPlaintext(header, strings.NewReader(strings.Repeat("sotto", 14_000)), 0), aead: newAEAD(key),
			ref: fileref.Ref{Key: key, Token: token, ID: fileref.IDOf(token), Hash: initialHash},
		}
		u.relay, err = connectedRelay(w.Context(), w.person(1).Client)
		require.NoError(w, err)
		require.NoError(w, u.send(w.Context()))
		require.NoError(w, u.finish(w.Context(), &Options{TTL: time.Hour}))
		assert.Equal(w, wantRef, Ref{u.ref}.String())

		sealed := make([]byte, fileframe.SealedSize(u.ref.Size))
		require.NoError(w, w.store.Get(w.Context(), w.segments()[0], 0, sealed))
		sum := sha256.Sum256(sealed)
		assert.Equal(w, wantSealed, hexOf(sum[:]))
	})
}
