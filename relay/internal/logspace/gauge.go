package logspace

import (
	"context"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/memlimit"
	"github.com/sotto-relay/sotto/internal/wire/logs"
)

// A logMeter limits the number of logs instead of the number of their entries.
type logMeter interface{ Logs() (n, limit int) }

// How old a reading may be. The second applies when room is short.
const (
	readInterval       = time.Minute
	urgentReadInterval = time.Second
)

const nameBytes = 2 * 32 // what a store counts for an entry's addresses

// A reading says how much room logs have and take.
type reading struct {
	rules
	overhead int64 // for each entry
	used     int64
}

func (r reading) cost(entries int, bytes int64) int64 { return bytes + int64(entries)*r.overhead }

// A gauge caches the store's last reading, and adds what has been given out since. It is safe for concurrent use.
type gauge struct {
	meter   inbox.Meter
	logs    logMeter // nil if the store is none
	realm   inbox.Realm
	reading locks

	mu   sync.Mutex
	last reading
	at   time.Time
}

// read returns the current reading, for which it asks the store if that is due.
func (g *gauge) read(ctx context.Context) (reading, error) {
	if r, due := g.cached(); !due {
		return r, nil
	}
	unlock, err := g.reading.lock(ctx, logs.ID{})
	if err != nil {
		return reading{}, err
	}
	defer unlock()
	before, due := g.cached()
	if !due {
		return before, nil
	}
	entries, bytes, err := g.meter.RealmTotals(ctx, g.realm)
	if err != nil {
		return reading{}, err
	}
	maxEntries, maxBytes, overhead := g.meter.Capacity()
	r := reading{rules: rules{total: maxBytes / 2, parts: int(memlimit.Share(4<<10, 1<<22))}, overhead: int64(overhead + nameBytes)}
	if g.logs != nil {
		_, limit := g.logs.Logs()
		r.parts = min(r.parts, limit)
	} else { // so that the limit on bytes implies the one on entries
		r.overhead = max(r.overhead, maxBytes/int64(max(1, maxEntries)))
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	r.used = r.cost(entries, bytes) + g.last.used - before.used
	g.last, g.at = r, time.Now()
	return r, nil
}

func (g *gauge) cached() (r reading, due bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	age := time.Since(g.at)
	return g.last, age >= readInterval || age >= urgentReadInterval && g.last.used+g.last.cost(1, largestEntry) > g.last.ordinary()
}

// atLogLimit reports whether the store refuses another log.
func (g *gauge) atLogLimit() bool {
	if g.logs == nil {
		return false
	}
	n, limit := g.logs.Logs()
	return n >= limit
}

// add counts bytes that will be stored.
func (g *gauge) add(bytes int64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.last.used += bytes
}

// freed makes the room of deleted entries available at once if room is short.
func (g *gauge) freed() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if urgent := time.Now().Add(-urgentReadInterval); g.at.After(urgent) {
		g.at = urgent
	}
}
