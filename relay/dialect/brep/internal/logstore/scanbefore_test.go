package logstore

import (
	"context"
	"iter"
	"math"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/logs"
)

// A listStore has one inbox, and counts how it is read.
type listStore struct {
	inbox.Store
	entries       []*inbox.Entry
	calls, yields int
}

func (s *listStore) Entries(_ context.Context, _ inbox.Address, from uint64) iter.Seq2[*inbox.Entry, error] {
	s.calls++
	return func(yield func(*inbox.Entry, error) bool) {
		for _, e := range s.entries {
			if e.Seq < from {
				continue
			}
			s.yields++
			if !yield(e, nil) {
				return
			}
		}
	}
}

func TestScanBeforeFindsTheLastEntries(t *testing.T) {
	r, data := testenv.Rand(t), make([]byte, 2*pageBytes)
	for range 3000 {
		list, seq := new(listStore), uint64(0)
		for range r.IntN(40) {
			seq += 1 + r.Uint64N(1<<[]int{0, 0, 3, 20, 58}[r.IntN(5)])
			size := []int{1, 1, 1, pageBytes / 3, len(data)}[r.IntN(5)]
			list.entries = append(list.entries, &inbox.Entry{Seq: seq, Data: data[:size]})
		}
		before, limit := []uint64{math.MaxUint64, seq, seq + 1, r.Uint64N(seq + 1)}[r.IntN(4)], 1+r.IntN(12)

		below := slices.DeleteFunc(slices.Clone(list.entries), func(e *inbox.Entry) bool { return e.Seq >= before })
		want := below
		for len(want) > 1 && (len(want) > limit || sizeOf(want) > pageBytes) {
			want = want[1:]
		}
		page, more, err := store{list}.scanBefore(t.Context(), logs.ID{}, before, limit)
		require.NoError(t, err)
		require.True(t, slices.Equal(want, page), "%d entries before %d", limit, before)
		require.Equal(t, len(want) < len(below), more)
	}
}

func TestScanBeforeDoesNotReadALongLog(t *testing.T) {
	list := new(listStore)
	for i := range uint64(100_000) {
		list.entries = append(list.entries, &inbox.Entry{Seq: 1000 + 7*i})
	}
	page, _, err := store{list}.scanBefore(t.Context(), logs.ID{}, math.MaxUint64, 50)
	require.NoError(t, err)
	require.Equal(t, list.entries[len(list.entries)-50:], page)
	require.Less(t, list.calls, 60)
	require.Less(t, list.yields, 200)
}
