package transfer

import (
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/filepart"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
)

// TestHistory checks that the store has the same completed transfers as memory, for a limited time.
func TestHistory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &store.Store{State: inbox.NewMemoryState(nil), Identity: testenv.NumberedIdentity(1), Failed: func(string, error) {}}
		bucket, from := store.FilesBucket+s.Identity.Public().String(), testenv.NumberedIdentity(2).Public()
		open := func() *history {
			h := newHistory()
			require.NoError(t, h.restore(t.Context(), s))
			return h
		}
		kept := func() (n int) {
			for _, err := range s.State.Range(t.Context(), bucket, "") {
				require.NoError(t, err)
				n++
			}
			return n
		}
		k := func(n int) key { return key{from, [16]byte{byte(n), byte(n >> 8)}} }
		complete := func(n int) outcome {
			return outcome{complete: true, lastPart: uint32(n), headerSum: headerSum(&filepart.Header{Name: strconv.Itoa(n), Size: 9})}
		}
		h := open()
		for n := range maxOutcomes + 10 {
			time.Sleep(time.Second)
			h.set(k(n), complete(n))
		}
		h.set(k(0), outcome{offer: [16]byte{1}})
		require.Equal(t, maxOutcomes, kept())

		h = open()
		require.Equal(t, maxOutcomes, h.complete.Len())
		got, _ := h.get(k(10))
		require.Equal(t, complete(10), got)
		require.NotEqual(t, complete(11).headerSum, got.headerSum)
		_, known := h.get(k(9))
		require.False(t, known)
		h.set(k(5000), complete(5000))
		_, known = h.get(k(10))
		require.False(t, known, "the oldest is forgotten first")

		require.NoError(t, s.State.Put(t.Context(), bucket, "?", []byte("damaged")))
		time.Sleep(365 * 24 * time.Hour)
		require.Equal(t, maxOutcomes, open().complete.Len(), "none is forgotten for its age")
		require.Equal(t, maxOutcomes+1, kept())
	})
}
