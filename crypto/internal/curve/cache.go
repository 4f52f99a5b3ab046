package curve

import (
	"hash/maphash"
	"sync"
)

const (
	cacheSlots = 16

	// usesPerTable is how often a key must be used before it gets a table. Building one costs as
	// much as about seven uses, so keys that are chosen to waste tables add an eighth at most.
	usesPerTable = 64
)

// A cache holds the tables of the keys that are used most. Each key belongs to one slot, and
// takes it over only by being used more than the slot's other keys together.
type cache struct {
	seed  maphash.Seed
	build func(key *[32]byte) *table // returns nil if the key cannot have a table
	slots [cacheSlots]slot
}

type slot struct {
	mu    sync.Mutex
	key   [32]byte
	lead  int  // uses of key minus uses of other keys, at most usesPerTable
	built bool // table is the result of build
	table *table
}

func newCache(build func(key *[32]byte) *table) *cache {
	return &cache{seed: maphash.MakeSeed(), build: build}
}

func (c *cache) slot(key *[32]byte) *slot {
	return &c.slots[maphash.Bytes(c.seed, key[:])%cacheSlots]
}

// get returns the table of key, or nil.
func (c *cache) get(key *[32]byte) *table {
	s := c.slot(key)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.key != *key {
		return nil
	}
	return s.table
}

// count records a use of key, and builds its table when that is due.
func (c *cache) count(key *[32]byte) {
	s := c.slot(key)
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.key == *key:
		s.lead = min(s.lead+1, usesPerTable)
	case s.lead > 0:
		s.lead--
	default:
		s.key, s.lead, s.built, s.table = *key, 1, false, nil
	}
	if s.lead == usesPerTable && !s.built {
		s.table, s.built = c.build(&s.key), true
	}
}
