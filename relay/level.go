package relay

import (
	"net/netip"
	"sync"
	"time"

	"golang.org/x/time/rate"
)

// levels keeps the rate limiters of ended sessions, by source and address, until
// they have refilled. Reconnecting therefore does not reset the limit.
type levels struct {
	mu    sync.Mutex
	of    map[levelKey]rates
	swept time.Time
}

type levelKey struct {
	source  netip.Prefix
	address Address
}

// keepLevel is called at the end of a session. The caller holds p.loop.
func (p *Port) keepLevel() {
	if p.seat == nil || p.rates.refilled() {
		return
	}
	l := &p.s.levels
	l.mu.Lock()
	defer l.mu.Unlock()
	if now := time.Now(); now.Sub(l.swept) > time.Second {
		l.swept = now
		for k, old := range l.of {
			if old.refilled() {
				delete(l.of, k)
			}
		}
	}
	if l.of == nil {
		l.of = make(map[levelKey]rates)
	}
	l.of[levelKey{p.source, p.seat.addr}] = p.rates
}

// resumeLevel goes on where the session before this one was. The caller holds
// p.loop, and reads.
func (p *Port) resumeLevel() {
	if p.rates == (rates{}) {
		return
	}
	l := &p.s.levels
	l.mu.Lock()
	defer l.mu.Unlock()
	k := levelKey{p.source, p.seat.addr}
	old := l.of[k]
	p.rates.messages = emptier(p.rates.messages, old.messages)
	p.rates.publications = emptier(p.rates.publications, old.publications)
	delete(l.of, k)
}

// emptier returns old if it has fewer tokens than current, and otherwise current.
func emptier(current, old *rate.Limiter) *rate.Limiter {
	if current != nil && old != nil && old.Tokens() < current.Tokens() {
		return old
	}
	return current
}

// refilled reports whether the buckets that outlast a session are full.
func (r rates) refilled() bool { return isFull(r.messages) && isFull(r.publications) }

func isFull(l *rate.Limiter) bool { return l == nil || l.Tokens() >= float64(l.Burst()) }
