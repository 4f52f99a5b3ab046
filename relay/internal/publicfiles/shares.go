package publicfiles

import (
	"context"
	"net/netip"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/relay"
)

// The requests that may be in progress for one source, and for all.
const (
	maxSourceRequests = 8
	maxRequests       = 256
)

var (
	errSourceBusy = &relay.Refusal{
		Code:   relay.CodeRateLimited,
		Reason: "too many downloads from your network address are in progress",
	}
	errBusy = &relay.Refusal{Code: relay.CodeOverloaded, Reason: "too many downloads are in progress"}
)

// A pacer lets callers pass in turn, each after the time that its bytes take at a rate. It has no burst, and so no
// state that must outlast the requests. A caller that gives up leaves no debt to the others.
type pacer struct {
	rate float64       // in bytes per second; unlimited if not positive
	turn chan struct{} // a lock
}

func newPacer(rate float64) pacer { return pacer{rate: rate, turn: make(chan struct{}, 1)} }

func (p pacer) wait(ctx context.Context, bytes int) error {
	if p.rate <= 0 {
		return nil
	}
	select {
	case p.turn <- struct{}{}:
		defer func() { <-p.turn }()
	case <-ctx.Done():
		return ctx.Err()
	}
	select {
	case <-time.After(time.Duration(float64(bytes) / p.rate * float64(time.Second))):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// A share is what the requests of one source have in common.
type share struct {
	source   netip.Prefix
	pacer    pacer
	requests int // guarded by shares.mu
}

// shares counts the requests in progress. It is safe for concurrent use.
type shares struct {
	sourceRate float64

	mu       sync.Mutex
	requests int
	sources  map[netip.Prefix]*share
}

// enter admits a request, which must call leave. Requests without an IP address count only against the total.
func (s *shares) enter(source netip.Prefix) (*share, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	own := s.sources[source]
	if own == nil {
		own = &share{source: source}
		if source.IsValid() {
			own.pacer = newPacer(s.sourceRate)
		}
	}
	if source.IsValid() && own.requests >= maxSourceRequests {
		return nil, errSourceBusy
	}
	if own.requests >= maxRequests-s.requests { // which keeps the last places for sources that have none
		return nil, errBusy
	}
	s.sources[source] = own
	s.requests++
	own.requests++
	return own, nil
}

func (s *shares) leave(own *share) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requests--
	own.requests--
	if own.requests == 0 {
		delete(s.sources, own.source)
	}
}
