package client

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/relay/client/internal/exchange"
)

// maxCompared is how many roster IDs from the relay's replies are remembered.
const maxCompared = 16

// A groupSession is what a Client knows of a group without storing it. It is safe for concurrent use.
type groupSession struct {
	changing chan struct{} // see lock
	opening  atomic.Int32  // counts the calls of Host, which consent to joining

	mu       sync.Mutex
	link     *exchange.Link // on which rosters were last compared; may be nil
	compared [][16]byte     // the IDs that have caused a comparison on that link
	epoch    uint32
	helped   map[crypto.PublicKey]bool // in that epoch; see firstHelp
}

func (g *groupTable) session(n groupName) *groupSession {
	s, ok := g.sessions.Load(n)
	if !ok {
		s, _ = g.sessions.LoadOrStore(n, &groupSession{changing: make(chan struct{}, 1)})
	}
	return s.(*groupSession)
}

// lock serializes the changes and comparisons of a group. It may be held while waiting for the relay.
func (s *groupSession) lock(ctx context.Context) (unlock func(), err error) {
	return acquire(ctx, s.changing)
}

// hasCompared reports whether rosters were compared on link, and because of the ID seen unless that is nil.
func (s *groupSession) hasCompared(link *exchange.Link, seen *[16]byte) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.link == link && (seen == nil || slices.Contains(s.compared, *seen))
}

// noteCompared records a comparison. A zero ID is not recorded, because the relay can lose a roster again.
func (s *groupSession) noteCompared(link *exchange.Link, seen *[16]byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.link != link {
		s.link, s.compared = link, nil
	}
	if seen != nil && *seen != [16]byte{} {
		s.compared = append(s.compared[max(0, len(s.compared)+1-maxCompared):], *seen)
	}
}

// firstHelp reports whether this is the first call for a member in an epoch.
func (s *groupSession) firstHelp(member crypto.PublicKey, epoch uint32) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.helped == nil || s.epoch != epoch {
		s.epoch, s.helped = epoch, make(map[crypto.PublicKey]bool)
	}
	first := !s.helped[member]
	s.helped[member] = true
	return first
}

// acquire takes a lock that is a channel with a capacity of one.
func acquire(ctx context.Context, lock chan struct{}) (unlock func(), err error) {
	select {
	case lock <- struct{}{}:
		return func() { <-lock }, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}
