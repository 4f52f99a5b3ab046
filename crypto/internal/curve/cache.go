package curve

import "sync"

// A cache holds the tables of the keys that are used most. It finds them as the algorithm of Misra and
// Gries does: a key without a slot takes a free one, or else lowers the counts of all that have one.
type cache struct {
	build func(key *[32]byte) *table // returns nil if the key cannot have a table
	uses  int                        // how often a key must be used before it gets one

	mu    sync.Mutex
	slots []slot
}

type slot struct {
	key   [32]byte
	count int  // at most cache.uses; zero in a free slot
	built bool // build has been called
	table *table
}

func newCache(slots, uses int, build func(key *[32]byte) *table) *cache {
	return &cache{build: build, uses: uses, slots: make([]slot, slots)}
}

// get returns the table of key, or nil.
func (c *cache) get(key *[32]byte) *table {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s := c.find(key); s != nil {
		return s.table
	}
	return nil
}

// count records a use of key, and builds its table when that is due.
func (c *cache) count(key *[32]byte) {
	if !c.record(key) {
		return
	}
	t := c.build(new(*key)) // without the lock, since it takes long
	c.mu.Lock()
	defer c.mu.Unlock()
	if s := c.find(key); s != nil {
		s.table = t
	}
}

// record counts a use, and reports whether the caller must build the key's table.
func (c *cache) record(key *[32]byte) (due bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s := c.find(key); s != nil {
		s.count = min(s.count+1, c.uses)
		due = s.count == c.uses && !s.built
		s.built = s.built || due
		return due
	}
	for i := range c.slots {
		if c.slots[i].count == 0 {
			c.slots[i] = slot{key: *key, count: 1}
			return false
		}
	}
	for i := range c.slots {
		c.slots[i].count--
	}
	return false
}

// find is called with mu held.
func (c *cache) find(key *[32]byte) *slot {
	for i := range c.slots {
		if c.slots[i].key == *key {
			return &c.slots[i]
		}
	}
	return nil
}
