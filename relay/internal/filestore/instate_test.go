package filestore

import (
	"context"
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/blob"
	"github.com/sotto-relay/sotto/blob/blobtest"
	"github.com/sotto-relay/sotto/inbox"
)

func TestInStateConforms(t *testing.T) {
	blobtest.TestStore(t, func(*testing.T) blob.Store { return NewInState(inbox.NewMemoryState(nil), true) })
}

// A crashingState fails all puts after the first few.
type crashingState struct {
	inbox.State
	puts int
}

func (s *crashingState) Put(ctx context.Context, bucket, key string, value []byte) error {
	if s.puts == 0 {
		return errors.New("crashed")
	}
	s.puts--
	return s.State.Put(ctx, bucket, key, value)
}

func TestInStateCanCleanUpAfterACrash(t *testing.T) {
	for puts := range 3 {
		state := inbox.NewMemoryState(nil)
		require.Error(t, NewInState(&crashingState{state, puts}, true).Put(t.Context(), "a/b", []byte("data")))

		s := NewInState(state, true)
		require.ErrorIs(t, s.Get(t.Context(), "a/b", 0, make([]byte, 1)), blob.ErrNotFound)
		for segment, err := range s.List(t.Context(), "a") {
			require.NoError(t, err)
			require.NoError(t, s.Delete(t.Context(), []string{segment.Name}))
		}
		used, _ := state.Fill(0)
		require.Zero(t, used)
	}
}

func TestInStateLeavesRoomForOtherValues(t *testing.T) {
	s := NewInState(inbox.NewMemoryState(&inbox.MemoryOptions{MaxBytes: 100_000}), true)
	require.NoError(t, s.Put(t.Context(), "a/1", make([]byte, 45_000)))
	require.ErrorIs(t, s.Put(t.Context(), "a/2", make([]byte, 45_000)), blob.ErrFull)
}

func FuzzDecodeSize(f *testing.F) {
	f.Add([]byte{sizeVersion, 0, 0x10, 0, 0})
	f.Fuzz(func(t *testing.T, value []byte) {
		size, err := decodeSize(value)
		if err != nil {
			return
		}
		state := inbox.NewMemoryState(nil)
		require.NoError(t, NewInState(state, true).putSize(t.Context(), "a/b", int(size)))
		encoded, _, _ := state.Get(t.Context(), sizeBucket, "a/b")
		require.Equal(t, value, encoded)
	})
}

func TestInStateKeepsASegmentWhoseReplacementFails(t *testing.T) {
	for puts := range 2 {
		state := inbox.NewMemoryState(nil)
		s := NewInState(state, true)
		require.NoError(t, s.Put(t.Context(), "a/b", []byte("data")))
		require.Error(t, NewInState(&crashingState{state, puts}, true).Put(t.Context(), "a/b", []byte("data")))
		require.NoError(t, s.Get(t.Context(), "a/b", 0, make([]byte, 4)))
	}
}
