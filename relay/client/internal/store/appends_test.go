package store

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/wire/logs"
)

type deletionCounter struct {
	inbox.State
	deletions atomic.Int32
}

func (s *deletionCounter) Delete(ctx context.Context, bucket, key string) error {
	s.deletions.Add(1)
	return s.State.Delete(ctx, bucket, key)
}

func TestAppendsThatAreNotKeptCostNoDeletions(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, log := newStore(t), logs.ID{1}
		state := &deletionCounter{State: s.State}
		s.State = state
		open := func(keep bool) *Appends {
			a, err := s.OpenAppends(t.Context(), keep)
			require.NoError(t, err)
			t.Cleanup(a.Close)
			return a
		}
		earlier := open(true)
		earlier.Put(log, Append{earlier.Next(), []byte("left")})

		a := open(false)
		a.SetLast(log, []byte("last"))
		a.Erase(a.Next())
		time.Sleep(2 * eraseDelay)
		require.Equal(t, "last", string(open(false).Last(log)), "it is saved without Close")

		a.Erase(a.Take(log)[0].Number)
		a.Close()
		require.Empty(t, open(false).Take(log))
		require.EqualValues(t, 1, state.deletions.Load())
	})
}

func FuzzAppend(f *testing.F) {
	record := encodeAppend(logs.ID{1}, []byte("body"))
	f.Add(record)
	f.Add(record[:appendHead-1])
	f.Add(append([]byte{appendVersion + 1}, record[1:]...))
	f.Fuzz(func(t *testing.T, b []byte) {
		if log, body, err := decodeAppend(b); err == nil {
			require.Equal(t, b, encodeAppend(log, body))
		}
	})
}
