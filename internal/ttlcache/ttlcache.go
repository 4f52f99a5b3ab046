// Package ttlcache provides a map that is bounded in size and whose entries expire.
//
// It has no lock, no goroutine and no clock: the caller serializes access and passes the time.
package ttlcache

import "time"

// A Cache holds a bounded number of entries. When it is full, the oldest entry makes room:
// the one that was least recently written by Put or read by Use.
type Cache[K comparable, V any] struct {
	// OnRemove, if not nil, is called for each entry that leaves the cache, whether it expired
	// or was evicted, replaced or removed. It must not call the cache.
	OnRemove func(K, V)

	capacity       int
	index          map[K]*entry[K, V]
	oldest, newest *entry[K, V]
}

type entry[K comparable, V any] struct {
	key          K
	value        V
	expires      time.Time
	older, newer *entry[K, V]
}

func (e *entry[K, V]) expired(now time.Time) bool {
	return !e.expires.IsZero() && !now.Before(e.expires)
}

// New returns an empty cache for at most capacity entries, which must be positive. Memory is
// allocated as entries are added.
func New[K comparable, V any](capacity int) *Cache[K, V] {
	if capacity < 1 {
		panic("ttlcache: capacity must be positive")
	}
	return &Cache[K, V]{capacity: capacity, index: make(map[K]*entry[K, V])}
}

// Len returns the number of entries, including expired ones that have not been removed yet.
func (c *Cache[K, V]) Len() int { return len(c.index) }

// Put stores a value as the newest entry, replacing any entry with the same key. The entry is
// valid before the time expires; the zero time means that it does not expire.
func (c *Cache[K, V]) Put(key K, value V, expires time.Time) {
	c.Remove(key)
	if len(c.index) >= c.capacity {
		c.remove(c.oldest)
	}
	e := &entry[K, V]{key: key, value: value, expires: expires}
	c.index[key] = e
	c.append(e)
}

// Get returns the value for a key, unless it is missing or has expired. It does not change the
// order of eviction.
func (c *Cache[K, V]) Get(key K, now time.Time) (value V, ok bool) {
	if e := c.lookup(key, now); e != nil {
		return e.value, true
	}
	return value, false
}

// Has reports whether Get would find the key.
func (c *Cache[K, V]) Has(key K, now time.Time) bool { return c.lookup(key, now) != nil }

// Use is like Get, but also makes the entry the newest. Its expiry time does not change.
func (c *Cache[K, V]) Use(key K, now time.Time) (value V, ok bool) {
	e := c.lookup(key, now)
	if e == nil {
		return value, false
	}
	c.unlink(e)
	c.append(e)
	return e.value, true
}

// Oldest returns the key that would be evicted next. ok is false if the cache is empty.
func (c *Cache[K, V]) Oldest() (key K, ok bool) {
	if c.oldest == nil {
		return key, false
	}
	return c.oldest.key, true
}

// Remove removes the entry for a key, if there is one.
func (c *Cache[K, V]) Remove(key K) {
	if e := c.index[key]; e != nil {
		c.remove(e)
	}
}

// Sweep removes expired entries, starting with the oldest and stopping at the first valid one.
// That finds all of them if they have the same lifetime and Use is never called.
func (c *Cache[K, V]) Sweep(now time.Time) {
	for c.oldest != nil && c.oldest.expired(now) {
		c.remove(c.oldest)
	}
}

func (c *Cache[K, V]) lookup(key K, now time.Time) *entry[K, V] {
	e := c.index[key]
	if e != nil && e.expired(now) {
		c.remove(e)
		return nil
	}
	return e
}

func (c *Cache[K, V]) remove(e *entry[K, V]) {
	c.unlink(e)
	delete(c.index, e.key)
	if c.OnRemove != nil {
		c.OnRemove(e.key, e.value)
	}
}

func (c *Cache[K, V]) append(e *entry[K, V]) {
	e.older, e.newer = c.newest, nil
	if c.newest != nil {
		c.newest.newer = e
	} else {
		c.oldest = e
	}
	c.newest = e
}

func (c *Cache[K, V]) unlink(e *entry[K, V]) {
	if e.older != nil {
		e.older.newer = e.newer
	} else {
		c.oldest = e.newer
	}
	if e.newer != nil {
		e.newer.older = e.older
	} else {
		c.newest = e.older
	}
}
