package brep

import (
	"time"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/deadline"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/transport"
)

const pingSize = 8

// silentHalves is how many whole halves of a PingInterval a peer may be silent.
const silentHalves = 5

// life notes whether the peer is there (spec brep.md, "Errors seen by a peer").
// Any received byte counts. What is sent to the peer does not, but may delay its PONG.
type life struct {
	session *session

	halves int // looks at intervals of half a PingInterval
	silent int // of those, since it was heard

	read, written int64 // Port.Progress at the last look
	sent          deadline.Transit
	backlog       int64 // the most that may have been in transit during this silence
}

// A client that uploads uploadBytes within uploadInterval gets a PONG; see confirmUpload.
const (
	uploadInterval = 20 * time.Second
	uploadBytes    = 4 << 10
)

// watchLife starts the timer that the connection needs, if any.
func (s *session) watchLife() {
	if half := s.dialect.PingInterval / 2; half > 0 {
		s.port.After(half, (&life{session: s}).look)
	} else if read, _ := s.port.Progress(); read > 0 && s.port.Info().Value(transport.KindsKey) == nil {
		s.port.After(uploadInterval, (&life{session: s}).confirmUpload)
	}
}

// confirmUpload sends a sign of life to a client whose PING may be queued behind its own data.
// It is needed on byte streams where the relay sends no pings.
func (l *life) confirmUpload() {
	s := l.session
	read, _ := s.port.Progress()
	if read-l.read >= uploadBytes || s.port.Paused() {
		s.reply(frame.TypePong, 0, make([]byte, pingSize))
	}
	l.read = read
	s.port.After(uploadInterval, l.confirmUpload)
}

func (l *life) look() {
	s, now := l.session, time.Now()
	half := s.dialect.PingInterval / 2
	read, written := s.port.Progress()
	l.silent++
	// The bytes before the first look include the handshake.
	if s.heard || l.halves > 0 && read > l.read || s.port.Paused() {
		s.heard, l.silent, l.backlog = false, 0, 0
	}
	l.sent.Add(now, written-l.written)
	l.read, l.written, l.backlog = read, written, max(l.backlog, l.sent.Bytes(now))
	if time.Duration(l.silent)*half >= deadline.Stretch(silentHalves*half, l.backlog) {
		s.port.End(&relay.Refusal{Code: relay.CodeGoingAway, Reason: "nothing heard for too long"})
		return
	}
	if l.halves++; l.halves%2 == 0 {
		s.reply(frame.TypePing, 0, make([]byte, pingSize))
	}
	s.port.After(half, l.look)
}
