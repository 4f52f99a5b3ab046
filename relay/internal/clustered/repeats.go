package clustered

import (
	"hash/maphash"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/relay/msg"
)

// A generation of repeats ends after this time or this many publications, which take about 5 MB.
const (
	generationTime = 10 * time.Minute
	generationSize = 1 << 18
)

// repeats remembers the recent publications of native clients, which resend them through any node until
// they have a receipt. Every node receives all publications, so each keeps its own list, also from one
// membership to the next. It is safe for concurrent use.
type repeats struct {
	realm msg.Realm // realm is the realm of native clients.
	seed  maphash.Seed

	mu                sync.Mutex
	current, previous map[uint64]struct{}
	began             time.Time // began is when current was started.
}

func newRepeats(realm msg.Realm) *repeats { return &repeats{realm: realm, seed: maphash.MakeSeed()} }

// key returns the hash that identifies m. ok is false if m cannot be a resend.
func (r *repeats) key(m *msg.Message) (key uint64, ok bool) {
	if m.From.Realm != r.realm || m.ID == (msg.ID{}) {
		return 0, false
	}
	var h maphash.Hash
	h.SetSeed(r.seed)
	h.WriteString(m.From.Name)
	h.Write(m.ID[:])
	h.Write(m.Data)
	return h.Sum64(), true
}

// has reports whether m has been added.
func (r *repeats) has(m *msg.Message) bool {
	key, ok := r.key(m)
	if !ok {
		return false
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.contains(key)
}

// add remembers m, and reports whether it is new.
func (r *repeats) add(m *msg.Message) bool {
	key, ok := r.key(m)
	if !ok {
		return true
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.contains(key) {
		return false
	}
	if len(r.current) >= generationSize || time.Since(r.began) >= generationTime {
		r.previous, r.current, r.began = r.current, make(map[uint64]struct{}), time.Now()
	}
	r.current[key] = struct{}{}
	return true
}

func (r *repeats) contains(key uint64) bool {
	_, recent := r.current[key]
	_, earlier := r.previous[key]
	return recent || earlier
}
