package inbox_test

import (
	"bytes"
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
)

// withKeys returns hooks that mark data with the first key, and accept that of any.
func withKeys(keys ...string) inbox.Hooks {
	return inbox.Hooks{
		Encode: func(_ inbox.Address, data []byte) []byte { return append([]byte(keys[0]), data...) },
		Decode: func(_ inbox.Address, data []byte) ([]byte, error) {
			for i := range keys {
				if plain, ok := bytes.CutPrefix(data, []byte(keys[len(keys)-1-i])); ok {
					return plain, nil
				}
			}
			return nil, errors.New("wrong key")
		},
	}
}

func TestCheckEncoding(t *testing.T) {
	memory := inbox.NewMemory(nil)
	check := func(s inbox.Store) error { return inbox.CheckEncoding(t.Context(), s) }
	entries := func() int {
		n, _, err := memory.Totals(t.Context())
		require.NoError(t, err)
		return n
	}
	require.NoError(t, check(inbox.Wrap(memory, inbox.Hooks{})))
	require.Zero(t, entries(), "a store that does not encode is left alone")

	require.NoError(t, check(inbox.Wrap(inbox.Wrap(memory, withKeys("A")), inbox.Hooks{})))
	require.ErrorContains(t, check(inbox.Wrap(memory, withKeys("B"))), "wrong key")
	require.ErrorContains(t, check(struct{ inbox.Store }{inbox.Wrap(memory, withKeys("B"))}), "wrong key")
	require.ErrorContains(t, check(memory), "other hooks")
	require.NoError(t, check(inbox.Wrap(memory, withKeys("A"))))

	require.NoError(t, check(inbox.Wrap(memory, withKeys("B", "A"))), "a change of the key")
	require.NoError(t, check(inbox.Wrap(memory, withKeys("B"))))
	require.NoError(t, check(inbox.Wrap(memory, withKeys("", "B"))), "the end of encoding")
	require.NoError(t, check(memory))
	require.Equal(t, 1, entries())
}

// A stuckStore never finishes a put.
type stuckStore struct{ inbox.Store }

func (stuckStore) Put(context.Context, *inbox.Entry, inbox.Quota, func(inbox.Result)) {}

func TestCheckEncodingEndsWithItsContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		s := inbox.Wrap(stuckStore{inbox.NewMemory(nil)}, withKeys("A"))
		require.ErrorIs(t, inbox.CheckEncoding(ctx, s), context.DeadlineExceeded)
	})
}
