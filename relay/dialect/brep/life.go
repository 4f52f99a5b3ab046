package brep

import (
	"encoding/binary"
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
	silent int // silent counts the looks since the peer was last heard.

	read int64 // Port.Progress at the last look

	position int64 // the bytes queued so far; unlike their sum, it does not fall when some are dropped
	sum      int64 // sum is the number of bytes that were written or waiting when position was updated.
	marks    deadline.Marks
	grewAt   time.Time // when position last grew
	marking  bool      // the timer of mark is running
}

// markInterval is the time between the PINGs that data causes.
const markInterval = time.Second

// A client that uploads uploadBytes within uploadInterval gets a PONG; see confirmUpload.
const (
	uploadInterval = 20 * time.Second
	uploadBytes    = 4 << 10
)

// watchLife starts the timer that the connection needs, if any.
func (s *session) watchLife() {
	if half := s.dialect.PingInterval / 2; half > 0 {
		s.life = &life{session: s}
		s.port.After(half, s.life.look)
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
	s := l.session
	half := s.dialect.PingInterval / 2
	read, _ := s.port.Progress()
	l.silent++
	// The bytes before the first look include the handshake.
	if s.heard || l.halves > 0 && read > l.read || s.port.Paused() {
		s.heard, l.silent = false, 0
	}
	l.read = read
	l.advance()
	if time.Duration(l.silent)*half >= deadline.Stretch(silentHalves*half, l.marks.Ahead(l.position)) {
		s.port.End(&relay.Refusal{Code: relay.CodeGoingAway, Reason: "nothing heard for too long"})
		return
	}
	if l.halves++; l.halves%2 == 0 {
		l.ping()
	}
	if !l.marking && l.marks.Due(l.position) {
		l.mark()
	}
	s.port.After(half, l.look)
}

// advance updates position, which stays zero without a transport.Progresser.
func (l *life) advance() {
	port := l.session.port
	waiting := int64(port.Waiting()) // first, so that what is written meanwhile is not missed
	_, written := port.Progress()
	if written == 0 {
		return
	}
	if grown := written + waiting - l.sum; grown > 0 {
		l.position, l.grewAt = l.position+grown, time.Now()
	}
	l.sum = written + waiting
}

// ping sends a PING with the position, for its PONG to confirm.
func (l *life) ping() {
	l.session.reply(frame.TypePing, 0, binary.BigEndian.AppendUint64(nil, uint64(l.position)))
}

// mark puts PINGs between the data for as long as that flows, so that a slow reader is heard regularly.
func (l *life) mark() {
	l.advance()
	if l.marks.Due(l.position) {
		l.marks.Add(l.position)
		l.ping()
	}
	if l.marking = time.Since(l.grewAt) < l.session.dialect.PingInterval/2; l.marking {
		l.session.port.After(markInterval, l.mark)
	}
}

// confirm records what a PONG confirms. l may be nil. A false value gains the peer nothing.
func (l *life) confirm(payload []byte) {
	if l == nil || len(payload) != pingSize {
		return
	}
	if n := binary.BigEndian.Uint64(payload); n <= uint64(l.position) {
		l.marks.Confirm(int64(n))
	}
}
