// Package encapsulation lets the letters to one recipient share a key encapsulation (spec native.md, "Shared encapsulations").
// It is internal because that is safe only for IDs that cannot repeat, and callers of package crypto choose theirs.
//
// One encapsulation must never seal two plaintexts under one ID, even in copies of a process.
package encapsulation

import (
	"slices"
	"sync"
	"time"
)

const (
	lifetime   = time.Minute
	maxLetters = 256 // for one encapsulation
	maxEntries = 1024
)

// Bind returns a copy of a *crypto.SealKey with which crypto.Seal uses a Cache. Package crypto sets it.
var Bind func(sealKey any, c *Cache) any

// An Encapsulation is a shared secret, and the bytes from which its recipient gets that.
type Encapsulation struct {
	Secret [32]byte
	Bytes  []byte // must not be modified
}

// A Key names a card of a recipient.
type Key struct {
	Owner [32]byte
	ID    [8]byte
}

// A Cache holds a sender's encapsulations, in memory only. It is safe for concurrent use.
type Cache struct {
	now func() time.Time

	mu      sync.Mutex
	entries map[Key]*entry // nil after Close
}

type entry struct {
	get     func() Encapsulation // hides the secret from whoever prints a client
	created time.Time            // by the wall clock, which goes on while the machine sleeps
	ids     [][16]byte
	timer   *time.Timer
}

// NewCache returns an empty Cache, which the caller must close.
func NewCache(now func() time.Time) *Cache { return &Cache{now: now, entries: make(map[Key]*entry)} }

// For returns the encapsulation for the letter with an ID. If it needs a new one, it calls encapsulate without holding up other letters.
func (c *Cache) For(key Key, id [16]byte, encapsulate func() Encapsulation) Encapsulation {
	now := c.now().Round(0)
	if shared, ok := c.reuse(key, id, now); ok {
		return shared
	}
	fresh := encapsulate()
	c.add(key, &entry{get: func() Encapsulation { return fresh }, created: now, ids: [][16]byte{id}})
	return fresh
}

// reuse checks and records an ID in one step.
func (c *Cache) reuse(key Key, id [16]byte, now time.Time) (Encapsulation, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	e := c.entries[key]
	if e == nil {
		return Encapsulation{}, false
	}
	if len(e.ids) == maxLetters || now.Sub(e.created).Abs() >= lifetime || slices.Contains(e.ids, id) {
		c.remove(key)
		return Encapsulation{}, false
	}
	e.ids = append(e.ids, id)
	return e.get(), true
}

func (c *Cache) add(key Key, e *entry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.entries == nil || c.entries[key] != nil || len(c.entries) == maxEntries {
		return
	}
	c.entries[key] = e
	e.timer = time.AfterFunc(lifetime, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		if c.entries[key] == e {
			c.remove(key)
		}
	})
}

// remove is called with mu held.
func (c *Cache) remove(key Key) {
	c.entries[key].timer.Stop()
	delete(c.entries, key)
}

// Close drops all encapsulations. Later letters share none.
func (c *Cache) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for key := range c.entries {
		c.remove(key)
	}
	c.entries = nil
}
