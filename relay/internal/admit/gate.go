package admit

import (
	"net/netip"
	"sync"
	"time"
)

// maxRecentSources bounds the sources that are remembered within a second. It is far more than are
// admitted in that time.
const maxRecentSources = 4096

// A Gate limits the open connections of each source, and the rate of new connections, which it
// shares fairly between sources. It is safe for concurrent use.
type Gate struct {
	perSource int     // unlimited if not positive
	perSecond float64 // likewise

	mu      sync.Mutex
	open    map[netip.Prefix]int
	tokens  float64 // between -perSecond and perSecond
	updated time.Time

	secondBegan     time.Time
	recent          map[netip.Prefix]float64 // connections admitted in this second
	previousSources int                      // len(recent) in the second before
}

func newGate(perSource int, perSecond float64) *Gate {
	return &Gate{
		perSource: perSource, perSecond: perSecond,
		open: make(map[netip.Prefix]int), recent: make(map[netip.Prefix]float64),
	}
}

// Enter admits a connection, which must call Leave, or returns the reason for rejecting it.
func (g *Gate) Enter(source netip.Prefix, now time.Time) *Rejection {
	g.mu.Lock()
	defer g.mu.Unlock()
	if r := g.check(source, now); r != nil {
		return r
	}
	if g.perSecond > 0 {
		g.tokens--
		g.recent[source]++
	}
	g.open[source]++
	return nil
}

// Check returns what Enter would, without admitting anything.
func (g *Gate) Check(source netip.Prefix, now time.Time) *Rejection {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.check(source, now)
}

func (g *Gate) check(source netip.Prefix, now time.Time) *Rejection {
	if g.perSource > 0 && source.IsValid() && g.open[source] >= g.perSource {
		return overloaded("SourceConnections", "too many connections from this source")
	}
	if g.perSecond <= 0 {
		return nil
	}
	if d := now.Sub(g.updated); d > 0 {
		g.tokens = min(g.perSecond, g.tokens+g.perSecond*d.Seconds())
		g.updated = now
	}
	if now.Sub(g.secondBegan) >= time.Second {
		g.previousSources = len(g.recent)
		clear(g.recent)
		g.secondBegan = now
	}
	_, known := g.recent[source]
	sources := len(g.recent)
	if !known {
		sources++
	}
	// The last tokens are reserved for sources that have not had their share of this second, which
	// may overdraw the bucket. One share is kept for a newcomer.
	share := max(1, g.perSecond/float64(max(sources, g.previousSources)+1))
	scarce := g.tokens < g.perSecond/3
	if scarce && g.recent[source]+1 > share || g.tokens <= -g.perSecond || !known && sources > maxRecentSources {
		return overloaded("ConnectRate", "too many new connections")
	}
	return nil
}

// Leave records the end of a connection that Enter has admitted.
func (g *Gate) Leave(source netip.Prefix) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.open[source]--; g.open[source] <= 0 {
		delete(g.open, source)
	}
}
