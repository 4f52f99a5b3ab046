// Package fairshare keeps one network address from filling a table that all clients share.
//
// Keys cost nothing, so a limit per key does not prevent that, and a relay does not store which
// address added an entry. Instead, the last eighth of a table is given out slowly, by source.
package fairshare

import (
	"net/netip"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/ttlcache"
)

const (
	threshold = 7.0 / 8
	share     = (1 - threshold) / 256 // of a table, for one source in one period

	maxSources = 1 << 14
)

// A Guard rations one table. It is safe for concurrent use, and its zero value is ready.
type Guard struct {
	mu sync.Mutex

	// paid has the time by which each source will have earned what it has taken.
	paid *ttlcache.Cache[netip.Prefix, time.Time]
}

// Allow reports whether a source may add to a table, and charges it if so. used is the fraction of
// the table that is in use, and cost the fraction to be added. One source needs 256 periods to fill
// the last eighth. Connections without a source, such as pipes, are not limited.
func (g *Guard) Allow(source netip.Prefix, used, cost float64, period time.Duration) bool {
	if used < threshold || cost <= 0 || !source.IsValid() {
		return true
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.paid == nil {
		g.paid = ttlcache.New[netip.Prefix, time.Time](maxSources)
	}
	now := time.Now()
	paid, owes := g.paid.Get(source, now)
	if !owes {
		paid = now
	}
	if paid.Sub(now) >= period {
		return false
	}
	paid = paid.Add(time.Duration(min(cost, 1) / share * float64(period)))
	g.paid.Put(source, paid, paid)
	return true
}

// AllowIn is Allow for a store, which is not rationed unless it is an [inbox.Gauge].
func (g *Guard) AllowIn(store any, source netip.Prefix, size int, period time.Duration) bool {
	gauge, ok := store.(inbox.Gauge)
	if !ok {
		return true
	}
	used, cost := gauge.Fill(size)
	return g.Allow(source, used, cost, period)
}

// SourceOf returns the result of the Source method of conn, if it has one.
func SourceOf(conn any) netip.Prefix {
	if c, ok := conn.(interface{ Source() netip.Prefix }); ok {
		return c.Source()
	}
	return netip.Prefix{}
}
