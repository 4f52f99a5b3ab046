package store

import (
	"bytes"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
)

func FuzzRelay(f *testing.F) {
	f.Add(bytes.Repeat([]byte{1}, 33))
	f.Add(bytes.Repeat([]byte{2}, 33))
	f.Add([]byte{1})
	identity := testenv.NumberedIdentity(1)
	f.Fuzz(func(t *testing.T, record []byte) {
		const address = "wss://relay.test"
		var failure error
		s := &Store{State: inbox.NewMemoryState(nil), Identity: identity, Failed: func(_ string, err error) { failure = err }}
		require.NoError(t, s.State.Put(t.Context(), RelaysBucket+identity.Public().String(), address, record))
		var key []byte
		_, err := s.OpenRelays(t.Context(), func(_ string, k crypto.PublicKey) error {
			key = k[:]
			return nil
		})
		require.NoError(t, err)
		if len(record) == 33 && record[0] == 1 {
			require.Equal(t, record[1:], key)
		} else {
			require.Nil(t, key)
			require.ErrorIs(t, failure, ErrRecord)
		}
	})
}
