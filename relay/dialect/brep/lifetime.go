package brep

import (
	"time"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/relay"
)

// This file implements the LIFETIME frame (spec native.md, "Lifetimes").

// maxLifetimeExponent gives a lifetime of 127 years, which is near the maximum of a time.Duration.
const maxLifetimeExponent = 26

var errLifetime = &relay.Refusal{Code: relay.CodeMalformed, Reason: "the payload of LIFETIME must be one byte"}

// A lifetime holds the duration from a LIFETIME frame until the session's next frame, to which the duration applies.
// A nil *lifetime sets no limit.
type lifetime struct {
	id      relay.ID
	next    time.Duration // next applies to the next frame, if that has the same id.
	current time.Duration // current applies to the frame that is being received.
}

// lifetime returns nil until the peer sends LIFETIME.
func (s *session) lifetime() *lifetime {
	if s.optional == nil {
		return nil
	}
	return s.optional.lifetime
}

// receiveLifetime handles a LIFETIME frame.
func (s *session) receiveLifetime(f *frame.Brep) error {
	if len(f.Payload) != 1 {
		return errLifetime
	}
	if s.lifetime() == nil {
		s.parts().lifetime = new(lifetime)
	}
	l := s.lifetime()
	l.id, l.next = f.ID, time.Minute<<min(f.Payload[0], maxLifetimeExponent)
	return nil
}

// advance is called for each frame, before it is handled.
func (l *lifetime) advance(f *frame.Brep) {
	if l == nil {
		return
	}
	l.current = 0
	if f.ID == l.id {
		l.current = l.next
	}
	l.next = 0
}

// ttl returns the relay.Message.TTL of the frame that is being received.
func (l *lifetime) ttl() time.Duration {
	if l == nil {
		return 0
	}
	return l.current
}
