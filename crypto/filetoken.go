package crypto

import (
	"slices"

	"github.com/sotto-relay/sotto/internal/wire/label"
)

// FileTokenMask returns the bytes that hide the token of a stored file, which author has posted, from all but author and one
// other identity (docs/spec/chat.md). Each of the two passes the other's key as peer. The error is that of [PublicKey.Check].
func (id *Identity) FileTokenMask(peer, author PublicKey, fileID [16]byte) ([16]byte, error) {
	key, err := peer.X25519()
	if err != nil {
		return [16]byte{}, err
	}
	secret, err := id.derived.exchange(key)
	if err != nil {
		return [16]byte{}, err
	}
	return [16]byte(derive(secret, label.FileToken, slices.Concat(author[:], fileID[:]), 16)), nil
}
