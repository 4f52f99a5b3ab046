package protocol

import (
	"slices"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/wire"
)

const (
	ackDelay        = 20 * time.Millisecond
	maxPingInterval = 30 * time.Second
)

// A Reason says why a stream has ended. It is sent in ABORT.
type Reason uint8

// The reasons for the end of a stream.
const (
	Closed    Reason = 0
	Aborted   Reason = 1 // by the application
	Violation Reason = 2 // of the protocol
	Busy      Reason = 3
	Timeout   Reason = 4
)

// An End describes how a stream has ended.
type End struct {
	Reason Reason
	Abort  []byte // the payload that tells the peer; nil if the peer ended the stream
}

// A Stream is the record layer of one channel. After any other call, the caller sends what Next
// returns for as long as Ready is true, and arranges to call Tick at Deadline.
type Stream struct {
	timeout time.Duration
	sealer  sealer
	opener  opener
	out     outgoing
	in      incoming

	confirmation *[signatureSize]byte // the dialer sends it until the listener answers
	unconfirmed  []byte               // what the listener expects that signature to cover; nil once it came

	ping     bool      // the next record asks for an answer
	answer   bool      // the peer has asked for one
	answerBy time.Time // when to acknowledge data at the latest; zero if there is none

	peerSeen   uint64    // the highest of our record numbers that the peer has reported
	answeredAt time.Time // when that last rose
	waitFrom   time.Time // when the wait for the next answer began
	probes     int       // PINGs sent since the last progress

	closing  bool
	failing  bool      // closing ends with an abort, not with FIN
	giveUpAt time.Time // zero until Abandon; then, when to stop waiting for a peer that does not read
	end      *End
}

func newStream(now time.Time, header frame.Channel, ours, theirs []byte, timeout time.Duration) *Stream {
	header.Kind = frame.ChannelRecord
	return &Stream{
		timeout: timeout,
		sealer:  sealer{header: header, epoch: newEpoch(0, ours), since: now, first: 1},
		opener:  opener{epoch: newEpoch(0, theirs)},
		out:     outgoing{credit: bufferSize, congestion: congestion{window: initialWindow}},
		in:      incoming{granted: bufferSize},
		ping:    true, // the first record goes at once, and finishes the handshake

		answeredAt: now, waitFrom: now,
	}
}

// Write queues a message that consists of head and body, of at most MaxMessage bytes together. It
// reports false if there is no room. It must not be called after CloseWrite, Close or the end.
func (s *Stream) Write(head, body []byte) bool { return s.out.write(head, body) }

// CloseWrite ends the outgoing stream after the queued messages.
func (s *Stream) CloseWrite() { s.out.closed = true }

// WriteClosed reports whether CloseWrite or Close was called.
func (s *Stream) WriteClosed() bool { return s.out.closed }

// Delivered reports whether the peer has acknowledged all messages.
func (s *Stream) Delivered() bool { return s.out.buf.len() == 0 }

// Close discards incoming messages from now on, and ends the stream once the peer has the outgoing ones.
func (s *Stream) Close() {
	s.out.closed, s.closing = s.out.closed || !s.failing, true
	s.continueClosing()
}

// Fail is like Close, but the peer sees an abort after the outgoing messages, not a regular end.
func (s *Stream) Fail() {
	s.closing, s.failing = true, true
	s.continueClosing()
}

// Abandon makes a closed stream fail if the peer reads nothing for the timeout, even if it still answers.
func (s *Stream) Abandon(now time.Time) { s.giveUpAt = now.Add(s.timeout) }

func (s *Stream) continueClosing() {
	s.in.discard()
	switch {
	case s.failing && s.Delivered():
		s.Abort(Aborted)
	case s.out.finished():
		s.Abort(Closed)
	}
}

// Readable reports whether a message is waiting.
func (s *Stream) Readable() bool { return s.in.readable() }

// EOF reports whether the peer has ended its stream, and all of it has been read.
func (s *Stream) EOF() bool { return s.in.ended && !s.in.readable() }

// ReadMessage returns the next message, or the rest of one that Read began. Readable must be true.
func (s *Stream) ReadMessage() []byte {
	s.in.start()
	return s.in.take(make([]byte, 0, s.in.left), s.in.left)
}

// Read copies waiting messages to p without regard to their boundaries, and returns the number of bytes.
func (s *Stream) Read(p []byte) int {
	filled := p[:0]
	for len(filled) < len(p) && s.in.readable() {
		s.in.start()
		filled = s.in.take(filled, min(s.in.left, len(p)-len(filled)))
	}
	return len(filled)
}

// End returns nil until the stream has ended. Messages that have arrived can be read afterwards.
func (s *Stream) End() *End { return s.end }

// Abort ends the stream at once, unless it has ended.
func (s *Stream) Abort(reason Reason) {
	if s.end != nil {
		return
	}
	r := s.newRecord(flagAbort)
	payload := append(r.appendHeader(s.sealer.begin(nil), 1), byte(reason))
	s.finish(&End{Reason: reason, Abort: s.seal(payload)})
}

func (s *Stream) finish(end *End) {
	s.end = end
	s.sealer.epoch.erase()
	s.opener.epoch.erase()
	s.out.buf.buf, s.out.flight = nil, nil
}

// Receive handles the payload of a RECORD, which it overwrites. If it returns ErrInvalid, nothing
// has changed.
func (s *Stream) Receive(now time.Time, payload []byte) error {
	if s.end != nil {
		return ErrInvalid
	}
	opened, ok := s.opener.open(payload)
	if !ok {
		return ErrInvalid
	}
	r, ok := decodeRecord(opened.plaintext)
	if s.unconfirmed != nil &&
		(r.confirmation == nil || crypto.Verify(s.sealer.header.Recipient, s.unconfirmed, r.confirmation) != nil) {
		return ErrInvalid
	}
	s.opener.commit(opened)
	s.confirmation, s.unconfirmed = nil, nil

	if !ok || r.seen > s.sealer.last || r.ack > s.out.highest {
		s.Abort(Violation)
		return nil
	}
	s.receiveAnswer(now, &r)
	if r.flags&flagAbort != 0 {
		end := &End{Reason: Violation}
		if len(r.data) > 0 {
			end.Reason = Reason(r.data[0])
		}
		s.finish(end)
		return nil
	}
	s.receiveData(now, &r)
	return nil
}

func (s *Stream) receiveAnswer(now time.Time, r *record) {
	progress := r.ack > s.out.acked || r.credit > s.out.credit
	s.out.answered(now, r)
	if r.seen > s.peerSeen {
		s.peerSeen, s.answeredAt, s.waitFrom = r.seen, now, now
		if !s.out.blocked() {
			s.probes = 0
		}
	}
	if progress {
		s.probes = 0
		if !s.giveUpAt.IsZero() {
			s.Abandon(now)
		}
	}
}

func (s *Stream) receiveData(now time.Time, r *record) {
	if !s.in.add(r) {
		s.Abort(Violation)
		return
	}
	if r.flags&(flagPing|flagFin|flagConfirm) != 0 || r.offset > s.in.ack() {
		s.answer = true
	} else if len(r.data) > 0 && s.answerBy.IsZero() {
		s.answerBy = now.Add(ackDelay)
	}
	if s.closing {
		s.continueClosing()
	}
}

// Probe makes the next record ask for an answer, which shows what was lost. Call it after a reconnect.
func (s *Stream) Probe() { s.ping, s.probes = true, 0 }

// Switch prepares for another carrier. The records in flight count as lost, and what was learned about the
// old carrier is forgotten (spec direct.md, "Switching").
func (s *Stream) Switch() {
	s.out.rewind()
	s.out.congestion = congestion{window: initialWindow}
	s.Probe()
}

// Throttle keeps so little in flight that the carrier's queues drain, until it is undone or Switch is called.
func (s *Stream) Throttle(on bool) { s.out.congestion.throttled = on }

// Acknowledged returns the offset up to which the peer has received our stream.
func (s *Stream) Acknowledged() uint64 { return s.out.acked }

// Unanswered reports whether a record is in flight.
func (s *Stream) Unanswered() bool { return len(s.out.flight) > 0 }

// Backlogged reports whether the carrier limits our rate: data is waiting, and the peer reads what it gets.
func (s *Stream) Backlogged() bool {
	o := &s.out
	return !o.congestion.throttled && (o.unsent() > 0 || o.buf.len() > bufferSize/2) && o.credit > o.acked+bufferSize/2
}

// Ping makes the next record ask for an answer, and leaves the schedule of further probes as it is.
func (s *Stream) Ping() { s.ping = true }

// Heard reports whether a record of the peer has arrived.
func (s *Stream) Heard() bool { return s.opener.seen > 0 }

// PeerEndpoint returns the endpoint to which records are sent.
func (s *Stream) PeerEndpoint() [16]byte { return s.sealer.header.To }

// RoundTrip returns the smoothed round-trip time.
func (s *Stream) RoundTrip() time.Duration { return s.out.congestion.smoothRTT }

// SetCompeting tells the stream how many bytes of letters are in flight on its connection.
func (s *Stream) SetCompeting(bytes int) { s.out.congestion.competing = bytes }

// Ready reports whether Next has a record.
func (s *Stream) Ready() bool {
	if s.end != nil || s.unconfirmed != nil {
		return false
	}
	n, fin := s.out.sendable(1)
	return n > 0 || fin || s.ping || s.answer || s.in.owesCredit()
}

// Next returns the payload of the next record, of at most limit bytes, or nil if there is nothing to
// send. It overwrites buf. limit must be at least 1 KiB.
func (s *Stream) Next(now time.Time, buf []byte, limit int) []byte {
	if !s.Ready() {
		return nil
	}
	room := wire.PadDown(limit-prefixSize-tagSize) - recordHeaderSize
	if s.confirmation != nil {
		room -= signatureSize
	}
	n, fin := s.out.sendable(room)
	r := s.newRecord(0)
	if s.ping || s.out.wantsPing(n) {
		r.flags |= flagPing
	}
	if fin {
		r.flags |= flagFin
	}
	s.sealer.update(now, s.peerSeen)
	payload := s.out.buf.appendTo(r.appendHeader(s.sealer.begin(buf), n), r.offset, n)

	if n > 0 || r.flags != 0 {
		if len(s.out.flight) == 0 {
			s.waitFrom = now
		}
		s.out.sent(now, s.sealer.last, n, r.flags)
	}
	s.ping, s.answer, s.answerBy, s.in.granted = false, false, time.Time{}, r.credit
	return s.seal(payload)
}

func (s *Stream) newRecord(flags uint8) record {
	if s.confirmation != nil {
		flags |= flagConfirm
	}
	return record{
		flags: flags, seen: s.opener.seen, ack: s.in.ack(), credit: s.in.credit(), offset: s.out.next,
		confirmation: s.confirmation,
	}
}

// seal pads and encrypts a payload that was started with sealer.begin.
func (s *Stream) seal(payload []byte) []byte {
	end, size := len(payload), prefixSize+wire.PadUp(len(payload)-prefixSize)
	payload = slices.Grow(payload, size+tagSize-end)[:size]
	clear(payload[end:])
	return s.sealer.seal(payload)
}

// Deadline returns when Tick is due. The stream must not have ended.
func (s *Stream) Deadline() time.Time {
	deadline := s.answeredAt.Add(s.timeout)
	for _, t := range [...]time.Time{s.giveUpAt, s.answerBy, s.probeAt()} {
		if !t.IsZero() && t.Before(deadline) {
			deadline = t
		}
	}
	return deadline
}

// probeAt returns when to send PING, or zero if one is waiting to be sent.
func (s *Stream) probeAt() time.Time {
	interval := min(s.timeout/4, maxPingInterval)
	switch {
	case s.ping:
		return time.Time{}
	case len(s.out.flight) > 0 || s.out.blocked():
		return s.waitFrom.Add(min(s.out.congestion.probeDelay(s.probes), interval))
	}
	return s.answeredAt.Add(interval)
}

// Tick does what is due at now.
func (s *Stream) Tick(now time.Time) {
	due := func(t time.Time) bool { return !t.IsZero() && !now.Before(t) }
	if due(s.answeredAt.Add(s.timeout)) || due(s.giveUpAt) {
		s.Abort(Timeout)
	}
	if due(s.answerBy) {
		s.answer, s.answerBy = true, time.Time{}
	}
	if due(s.probeAt()) {
		s.ping, s.waitFrom = true, now
		s.probes++
		s.out.buf.release()
		s.in.buf.release()
	}
}
