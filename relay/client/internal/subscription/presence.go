package subscription

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/chans"
)

const (
	maxPresent = 1000 // keys in a roster (spec native.md, "Presence")

	// Once this many changes are unread, a new one cancels the previous change of the same key. That
	// bounds the queue, since all other changes concern a key that is present or was reported to be.
	maxExactChanges = 256
)

// A Presence is client.Presence.
type Presence struct {
	Key    crypto.PublicKey
	Online bool
}

// Present returns the visible members of a room, or a watched key if it is online, in ascending order.
func (f *Feed) Present() []crypto.PublicKey { return f.present.keys() }

// NextPresence waits for the next change to Present. Unlike Next, it fails as soon as the Feed ends.
func (f *Feed) NextPresence(ctx context.Context) (Presence, error) {
	for {
		if err := cmp.Or(ctx.Err(), f.Err()); err != nil {
			return Presence{}, err
		}
		if p, ok := f.present.next(); ok {
			return p, nil
		}
		select {
		case <-f.present.changed:
		case <-f.done:
		case <-ctx.Done():
		}
	}
}

// A presenceSet holds the keys that are in a room or online, and the changes that the application
// has not read. It is safe for concurrent use.
type presenceSet struct {
	changed chan struct{} // changed has a capacity of one. It is signaled when next may have something.

	mu      sync.Mutex
	present map[crypto.PublicKey]struct{}
	unread  []Presence
}

// keys returns the present keys in ascending order.
func (s *presenceSet) keys() []crypto.PublicKey {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.SortedFunc(maps.Keys(s.present), func(a, b crypto.PublicKey) int { return bytes.Compare(a[:], b[:]) })
}

// next removes and returns the oldest unread change.
func (s *presenceSet) next() (p Presence, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.unread) == 0 {
		return p, false
	}
	if p, s.unread = s.unread[0], s.unread[1:]; len(s.unread) > 0 {
		chans.Signal(s.changed) // Wake another goroutine that may be waiting.
	}
	return p, true
}

// applyPresence applies the relay's message about a watched key. The first one is always reported.
func (s *presenceSet) applyPresence(key string, r *frame.Response) {
	k, err := crypto.ParsePublicKey(key)
	if err != nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	online := r.Bool("online")
	if s.present == nil && !online {
		s.report(Presence{Key: k})
	}
	s.set(k, online)
}

// applyRoster applies the relay's notice about a room. Malformed keys are ignored.
func (s *presenceSet) applyRoster(r *frame.Roster) {
	joined := parseKeys(r.Joined)
	s.mu.Lock()
	defer s.mu.Unlock()
	left := parseKeys(r.Left)
	if r.Whole {
		left = maps.Clone(s.present)
	}
	for key := range left {
		if _, stays := joined[key]; !stays {
			s.set(key, false)
		}
	}
	for key := range joined {
		s.set(key, true)
	}
}

func parseKeys(texts []string) map[crypto.PublicKey]struct{} {
	keys := make(map[crypto.PublicKey]struct{})
	for _, text := range texts[:min(len(texts), maxPresent)] {
		if key, err := crypto.ParsePublicKey(text); err == nil {
			keys[key] = struct{}{}
		}
	}
	return keys
}

// The callers of set and report hold mu.

func (s *presenceSet) set(key crypto.PublicKey, online bool) {
	if s.present == nil {
		s.present = make(map[crypto.PublicKey]struct{})
	}
	switch _, was := s.present[key]; {
	case was == online, online && len(s.present) >= maxPresent:
		return
	case online:
		s.present[key] = struct{}{}
	default:
		delete(s.present, key)
	}
	s.report(Presence{key, online})
}

func (s *presenceSet) report(p Presence) {
	if len(s.unread) >= maxExactChanges {
		for i, earlier := range slices.Backward(s.unread) {
			if earlier.Key == p.Key {
				s.unread = slices.Delete(s.unread, i, i+1)
				return
			}
		}
	}
	s.unread = append(s.unread, p)
	chans.Signal(s.changed)
}
