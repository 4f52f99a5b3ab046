package locate

import (
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/internal/ttlcache"
)

const (
	// FoundTTL and MissingTTL are how long the result of a lookup is cached.
	FoundTTL   = 60 * time.Second
	MissingTTL = 2 * time.Second

	maxCached = 100_000
)

// A Location says where a client is, or that it was not found.
type Location struct {
	// Relay is where the client is. If Missing is set, it is a relay that has claimed the client
	// without an attachment, or zero.
	Relay    crypto.PublicKey
	Attached bool // an attachment proves it

	Missing  bool
	MissedAt time.Time // when the lookup that found nothing ended
}

// A Cache holds the recent locations of clients.
type Cache struct {
	entries *ttlcache.Cache[crypto.PublicKey, Location]
}

func newCache() *Cache { return &Cache{ttlcache.New[crypto.PublicKey, Location](maxCached)} }

// Len returns the number of entries, including negative ones.
func (c *Cache) Len() int { return c.entries.Len() }

// Get returns the cached location of a client.
func (c *Cache) Get(client crypto.PublicKey, now time.Time) (Location, bool) {
	return c.entries.Get(client, now)
}

// Use is like Get, but also protects the entry from eviction.
func (c *Cache) Use(client crypto.PublicKey, now time.Time) (Location, bool) {
	return c.entries.Use(client, now)
}

// Put records where a client was found.
func (c *Cache) Put(client crypto.PublicKey, at Location, now time.Time) {
	c.entries.Put(client, at, now.Add(FoundTTL))
}

// putMissing records that a client was not found. It keeps the relay of the previous entry.
func (c *Cache) putMissing(client crypto.PublicKey, now time.Time) {
	old, _ := c.entries.Get(client, now)
	c.entries.Put(client, Location{Relay: old.Relay, Missing: true, MissedAt: now}, now.Add(MissingTTL))
}

// Remove removes the entry for a client.
func (c *Cache) Remove(client crypto.PublicKey) { c.entries.Remove(client) }

// RemoveAt removes the entry for a client if it names the given relay.
func (c *Cache) RemoveAt(client, relayKey crypto.PublicKey, now time.Time) {
	if at, ok := c.entries.Get(client, now); ok && at.Relay == relayKey {
		c.entries.Remove(client)
	}
}
