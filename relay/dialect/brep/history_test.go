package brep

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/internal/testenv"
)

// The history finds what a search of a plain list does, also after its numbers have wrapped around
// several times.
func TestHistoryAgainstAList(t *testing.T) {
	random := rand.New(rand.NewPCG(testenv.Seed(t), 2))
	var h history
	h.resize(8)
	var ids []uint64 // oldest first
	found := 0
	for range 300_000 {
		id := uint64(random.IntN(200)) * 0x9e3779b97f4a7c15 // which also varies the bits of the filter
		n, ok := h.find(id)
		if ok != slices.Contains(ids, id) {
			t.Fatalf("find(%d) = %v in %v", id, ok, ids)
		}
		if ok {
			found++
			i := int(n - h.first)
			if ids[i] != id || slices.Contains(ids[i+1:], id) || h.detail(n).owner != uint32(id%2) {
				t.Fatalf("find(%d) is at %d in %v, with %+v", id, i, ids, h.detail(n))
			}
		}
		switch r := random.IntN(100); {
		case r == 0 && random.IntN(100) == 0:
			h.resize(1 << random.IntN(7))
		case r < 10 && h.len() > 0:
			h.dropOldest()
			ids = ids[1:]
		default:
			if n := h.add(entry{id: id}); id%2 == 1 {
				h.setDetail(n, detail{owner: 1})
			}
			ids = append(ids, id)
		}
		ids = ids[max(0, len(ids)-h.capacity()):]
	}
	require.Greater(t, found, 1000)
}

// An unused chain points at message 0, which is in the ring whenever the numbers wrap around.
func TestHistoryIgnoresOutdatedNumbers(t *testing.T) {
	h := history{first: 1<<16 - 4, next: 1<<16 - 4}
	h.resize(8)
	for id := range uint64(8) {
		h.add(entry{id: id % 7})
	}
	for id := range uint64(16) {
		_, ok := h.find(id)
		require.Equal(t, id < 7, ok, "id %d", id)
	}
}
