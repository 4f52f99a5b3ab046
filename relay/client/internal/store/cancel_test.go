package store

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
)

// A cancelableState refuses to delete under a context that has ended.
type cancelableState struct{ inbox.State }

func (s cancelableState) Delete(ctx context.Context, bucket, key string) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	return s.State.Delete(ctx, bucket, key)
}

func TestDeletionOutlastsItsCaller(t *testing.T) {
	b := &bucket{cancelableState{inbox.NewMemoryState(nil)}, "bucket", func(err error) { t.Error(err) }}
	require.True(t, b.tryPut("key", []byte("value")))
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	b.tryDelete(ctx, "key")
	_, found, err := b.state.Get(t.Context(), b.name, "key")
	require.NoError(t, err)
	require.False(t, found)
}
