package store

import (
	"math/rand/v2"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
)

// Whatever is erased from shared records, and however, a restart finds exactly the rest, in order.
func TestSharedRecords(t *testing.T) {
	for _, seed := range testenv.Seeds(t, 10) {
		synctest.Test(t, func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			s := newStore(t)
			template := newEntry(t, 0, frame.TypeSealed, UntilRead)
			var want []Entry
			for range 10 {
				j, got, err := s.OpenJournal(t.Context())
				require.NoError(t, err)
				require.Len(t, got, len(want), "seed %d", seed)
				for i := range want {
					want[i].Number = got[i].Number
					require.Equal(t, want[i], got[i], "seed %d", seed)
				}
				var batch []*Entry
				for range 1 + random.IntN(6) {
					e := *template
					e.Number = j.Next()
					e.Made = time.UnixMilli(random.Int64N(1e9))
					if random.IntN(2) == 0 {
						e.Deadline = e.Made.Add(time.Hour)
					}
					batch = append(batch, &e)
					want = append(want, e)
				}
				require.NoError(t, j.Put(t.Context(), batch...))
				want = slices.DeleteFunc(want, func(e Entry) bool {
					switch random.IntN(4) {
					case 0:
						j.Erase(e.Number)
					case 1:
						j.EraseSoon(e.Number)
					default:
						return false
					}
					return true
				})
				if random.IntN(2) == 0 {
					j.Close()
				} else {
					time.Sleep(2 * trimDelay) // and then a crash
				}
			}
			require.Empty(t, s.reported)
		})
	}
}

func FuzzJournalList(f *testing.F) {
	e := newEntry(f, 1, frame.TypeSealed, UntilHanded)
	f.Add(encodeEntries([]*Entry{e, e}))
	e.Deadline = time.UnixMilli(2000)
	f.Add(encodeEntries([]*Entry{e}))
	sender := testenv.NumberedIdentity(1).Public()
	f.Fuzz(func(t *testing.T, value []byte) {
		entries, err := decodeEntries(inbox.Item{Key: numberKey(1), Value: value}, sender)
		if err != nil {
			return
		}
		again, err := decodeEntries(inbox.Item{Key: numberKey(1), Value: encodeEntries(entries)}, sender)
		require.NoError(t, err)
		require.Equal(t, entries, again)
	})
}
