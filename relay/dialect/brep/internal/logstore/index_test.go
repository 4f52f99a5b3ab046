package logstore

import (
	"math/rand/v2"
	"net/netip"
	"runtime"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/internal/wire/roster"
)

var random = rand.NewChaCha8([32]byte{})

func randomKeys(n int) []crypto.PublicKey {
	keys := make([]crypto.PublicKey, n)
	for i := range keys {
		_, _ = random.Read(keys[i][:])
	}
	return keys
}

// rosterOf returns a new roster, whose owner is the first key.
func rosterOf(keys ...crypto.PublicKey) *storedRoster {
	r := &storedRoster{expires: time.Now().Add(time.Hour)}
	r.Admins.Owner, r.ID = keys[0], [16]byte(randomKeys(1)[0][:])
	for _, k := range keys[1:] {
		r.Members = append(r.Members, roster.Member{Key: k})
	}
	return r
}

func newAddress() logs.Group { return logs.Group(randomKeys(1)[0][:]) }

func liveHeap() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

func TestIndexStaysWithinItsBudget(t *testing.T) {
	testenv.Medium(t)
	const budget = 4 << 20
	same := randomKeys(257)
	for name, keys := range map[string]func() []crypto.PublicKey{
		"random keys":   func() []crypto.PublicKey { return randomKeys(257) },
		"the same keys": func() []crypto.PublicKey { return same },
		"small rosters": func() []crypto.PublicKey { return randomKeys(1) },
	} {
		before, x := liveHeap(), newIndex(budget)
		for links := 0; links < 200_000; {
			k := keys()
			x.put(newAddress(), rosterOf(k...))
			links += 1 + len(k)
		}
		assert.Less(t, liveHeap()-before, int64(budget*5/4), name)
		runtime.KeepAlive(x)
	}
}

func TestFullIndexKeepsTheKeysThatAsk(t *testing.T) {
	x, keys, address := newIndex(1<<20), randomKeys(2), newAddress()
	r := rosterOf(keys...)
	flood := func() {
		for range 50 {
			x.put(newAddress(), rosterOf(randomKeys(257)...))
		}
	}
	x.put(address, r)
	flood()
	require.Empty(t, x.ask(keys[1]))
	_, ok := x.complete(address)
	require.False(t, ok, "the next scan must read it")
	x.put(address, r)
	flood()
	assert.Len(t, x.ask(keys[1]), 1)
}

func TestKeysWithoutGroupsDoNotFillTheIndex(t *testing.T) {
	x, keys := newIndex(1<<20), randomKeys(2)
	x.put(newAddress(), rosterOf(keys...))
	for _, key := range randomKeys(10_000) {
		x.ask(key)
	}
	assert.Len(t, x.ask(keys[1]), 1)
}

func TestStrangerCannotHideAnInvitation(t *testing.T) {
	x, victim := newIndex(1<<30), randomKeys(1)[0]
	invite := func(host byte) logs.Group {
		address := newAddress()
		x.put(address, rosterOf(randomKeys(1)[0], victim))
		x.setSource(address, netip.PrefixFrom(netip.AddrFrom4([4]byte{192, 0, 2, host}), 32))
		return address
	}
	honest := invite(1)
	for i := range 2 * maxLinks {
		invite(byte(2 + i%8))
	}
	all := x.ask(victim)
	assert.LessOrEqual(t, len(all), maxLinks)
	_, invitations := selectGroups(all)
	assert.Equal(t, maxInvitations, len(invitations))
	assert.True(t, slices.ContainsFunc(invitations, func(s summary) bool { return s.address == honest }))
}

// The index is compared with a plain map of rosters, and must account for all that it frees.
func TestIndexAgainstAMap(t *testing.T) {
	x, keys, rng := newIndex(1<<30), randomKeys(8), rand.New(random)
	stored := make(map[logs.Group][]crypto.PublicKey)
	for range 5000 {
		address := logs.Group{byte(rng.IntN(6))}
		rng.Shuffle(len(keys), func(i, j int) { keys[i], keys[j] = keys[j], keys[i] })
		if stored[address] = slices.Clone(keys[:rng.IntN(5)]); len(stored[address]) == 0 {
			x.put(address, nil)
		} else {
			x.put(address, rosterOf(stored[address]...))
		}
		key := keys[rng.IntN(len(keys))]
		var got, want []logs.Group
		for _, s := range x.ask(key) {
			got = append(got, s.address)
		}
		for address, names := range stored {
			if slices.Contains(names, key) {
				want = append(want, address)
			}
		}
		require.ElementsMatch(t, want, got)
	}
	x.budget = 0
	x.shrink()
	assert.Zero(t, x.cost)
	assert.Empty(t, x.rosters)
}
