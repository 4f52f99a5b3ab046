package brep

import (
	"sync"
	"sync/atomic"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/relay"
)

// A secondaryState is what only secondary and standby sessions need.
type secondaryState struct {
	peers   peerSet
	hasRole atomic.Bool // a standby session is the primary one
}

const maxPeers = 1024

// A peerSet holds the keys that a secondary session has written to. Once it is full, it contains
// every key. It is safe for concurrent use.
type peerSet struct {
	mu   sync.Mutex
	keys map[string]bool
}

func (p *peerSet) add(key []byte) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.keys == nil {
		p.keys = make(map[string]bool)
	}
	if len(p.keys) < maxPeers && !p.keys[string(key)] {
		p.keys[string(key)] = true
	}
}

func (p *peerSet) has(key string) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.keys) == maxPeers || p.keys[key]
}

// Observes selects the messages that may be file controls or notices for this secondary or yielding session
// (spec native.md, "Secondary sessions"). It implements relay.Observer.
func (s *session) Observes(m *relay.Message) bool {
	if s.isWorker() && !m.SecondaryOnly {
		return false
	}
	m.Flags |= frame.FlagEphemeral
	return len(m.Data) >= frame.BrepHeaderSize && len(m.Data) <= frame.MaxReply &&
		typeOf(m.Data) == frame.TypeSealed && s.secondary.peers.has(m.From.Name)
}

// owner returns the value of detail.owner for the messages of this session.
func (s *session) owner() uint32 {
	if s.secondary == nil {
		return 0
	}
	return s.number
}

// follows reports whether the session is told the later outcomes of a message. Those of a primary session's
// messages also go to its successor, which may be the same client after a reconnect.
func (s *session) follows(d detail) bool {
	return d.owner == s.owner() || s.isPrimary() && (d.owner == 0 || d.hadRole)
}
