package brep

import (
	"context"
	"encoding/binary"
	"errors"
	"time"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/handshake"
	"github.com/sotto-relay/sotto/internal/wire/protocol"
	"github.com/sotto-relay/sotto/internal/wire/reason"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/dialect/brep/internal/filesession"
	"github.com/sotto-relay/sotto/relay/internal/host"
	"github.com/sotto-relay/sotto/relay/internal/standby"
	"github.com/sotto-relay/sotto/transport"
)

// A session is the relay's side of one connection. It runs the handshake and routes messages, and
// leaves REQUEST frames to a requestHandler. After the handshake peerConn, form, sent, number and secondary
// do not change, and Settled and Notify read no more than those, except for the answer to a find_match.
type session struct {
	peerConn
	requests requestState

	acceptor    *handshake.Acceptor // nil once the peer is authenticated
	form        uint8
	options     uint8           // the flags of the client's answer in the handshake
	heard       bool            // a frame has arrived; see life
	restriction restriction     // restriction limits a session that a pass has admitted.
	number      uint32          // number names the session in the memory. It is zero in a legacy session.
	life        *life           // nil unless the relay sends PINGs
	keepalive   *keepalive      // nil without Dialect.Keepalive
	sent        *sent           // sent remembers the peer's recent messages. It is nil in a legacy session.
	msg         relay.Message   // the one that is being sent, so that none is allocated
	secondary   *secondaryState // nil unless this is a secondary or standby session
}

var (
	_ relay.Settler   = (*session)(nil)
	_ relay.Answering = (*session)(nil)
	_ relay.Notified  = (*session)(nil)
)

// Receive takes one frame. What breaks the rules of the dialect ends the
// connection; what was only in vain is answered or counted.
func (s *session) Receive(ctx context.Context, k transport.Kind, msg []byte) error {
	if k != transport.Binary {
		return &relay.Refusal{
			Code: relay.CodeMalformed, Close: transport.CloseUnsupported,
			Reason: "text message where binary is wanted",
		}
	}
	f, err := frame.DecodeBrep(msg)
	switch {
	case err != nil && errors.Is(err, frame.ErrVersion):
		return &relay.Refusal{Code: relay.CodeUnsupportedVersion, Err: err}
	case err != nil:
		return &relay.Refusal{Code: relay.CodeMalformed, Err: err}
	case s.acceptor != nil:
		return s.authenticate(ctx, &f)
	}
	s.heard = true
	s.lifetime().advance(&f)
	switch {
	case s.restriction == asApplicant:
		return s.receiveFromApplicant(ctx, &f, msg)
	case s.restriction == asNewDevice:
		return s.receiveFromNewDevice(ctx, &f, msg)
	case f.Type == frame.TypeHandshake:
		return &relay.Refusal{Code: relay.CodeDenied, Reason: "the handshake is over"}
	case f.Type == frame.TypeNodeInfo:
		return s.nodeInfo(&f)
	case isLegacyType(f.Type):
		return s.forward(&f, msg)
	case s.form == formLegacy:
		return &relay.Refusal{Code: relay.CodeMalformed, Reason: "unknown frame type"}
	}
	return s.receiveExtended(ctx, &f, msg)
}

// receiveExtended takes the types that only extended sessions have.
func (s *session) receiveExtended(ctx context.Context, f *frame.Brep, msg []byte) error {
	switch f.Type {
	case frame.TypeSealed:
		return s.forwardSealed(f, msg)
	case frame.TypeRequest:
		s.handler().handle(ctx, f)
	case frame.TypePublish:
		return s.publish(f, msg)
	case frame.TypeRoomSend:
		return s.roomSend(f, msg)
	case frame.TypePing:
		if len(f.Payload) != pingSize {
			return &relay.Refusal{Code: relay.CodeMalformed}
		}
		s.reply(frame.TypePong, 0, f.Payload)
	case frame.TypePong:
		s.life.confirm(f.Payload)
		s.confirmPush(f.Payload)
		s.confirmMatch(f.Payload)
	case frame.TypeAck:
		return s.acknowledge(f.Payload)
	case frame.TypeSkip:
		return s.skip(f.Payload)
	case frame.TypeWork:
		return s.receiveWork(f)
	case frame.TypeLifetime:
		return s.receiveLifetime(f)
	case frame.TypeAppend, frame.TypeSnapshot, frame.TypeRoster, frame.TypeRead, frame.TypeErase, frame.TypeDelete:
		s.receiveLog(f, msg)
	case frame.TypeFile:
		s.receiveFile(f)
	default:
		s.port.Ignored("unknown type")
	}
	return nil
}

// receiveLog handles the frames of spec logs.md.
func (s *session) receiveLog(f *frame.Brep, msg []byte) {
	if !s.keepsLogs() {
		s.port.Ignored("unknown type")
		return
	}
	s.logSession().Receive(f, msg)
}

// receiveFile handles the frames of spec files.md.
func (s *session) receiveFile(f *frame.Brep) {
	if !s.keepsFiles() {
		s.port.Ignored("unknown type")
		return
	}
	parts := s.parts()
	if parts.files == nil {
		parts.files = filesession.New(s.port, s.dialect.Identity, s.key)
	}
	parts.files.Receive(f)
}

// handler returns the handler of the session's requests.
func (s *session) handler() requestHandler {
	h := requestHandler{peerConn: &s.peerConn, state: &s.requests, secondary: !s.isPrimary(), standby: s.StandbyRank()}
	h.restriction = s.restriction
	if s.form == formExtended && s.readsLetters() && s.restriction == unrestricted {
		h.reader = s
	}
	return h
}

// acknowledge takes the acknowledgements of messages that the peer was sent.
func (s *session) acknowledge(payload []byte) error {
	s.sent.acknowledged.Store(time.Now().UnixMilli())
	for rest := payload; ; {
		a, more, err := frame.DecodeAck(rest)
		if err != nil {
			return &relay.Refusal{Code: relay.CodeMalformed, Err: err}
		}
		var proof []byte
		if a.Signature != [64]byte{} {
			proof = rest[frame.AckSize-len(a.Signature) : frame.AckSize]
		}
		s.port.Acknowledge(relay.Address{Realm: relay.RealmBrep, Name: borrow(rest[:len(a.Sender)])}, a.ID, proof)
		if rest = more; len(rest) == 0 {
			return nil
		}
	}
}

// skip handles a SKIP frame.
func (s *session) skip(payload []byte) error {
	if len(payload) != recipientSize+len(relay.ID{}) {
		return &relay.Refusal{Code: relay.CodeMalformed}
	}
	from := relay.Address{Realm: relay.RealmBrep, Name: borrow(payload[:recipientSize])}
	s.port.Skip(from, relay.ID(payload[recipientSize:]))
	return nil
}

// announce returns the INCOMING frame for a write of the given size.
func (s *session) announce(bytes int) []byte {
	f := frame.Brep{
		Type: frame.TypeIncoming, Sender: s.dialect.Identity.Public(),
		Payload: binary.BigEndian.AppendUint32(nil, uint32(bytes)),
	}
	return f.Append(nil)
}

// stamp appends the WAITED frame for a message that was accepted at the given time.
func (s *session) stamp(buf []byte, accepted time.Time) []byte {
	var millis [8]byte
	binary.BigEndian.PutUint64(millis[:], uint64(accepted.UnixMilli()))
	f := frame.Brep{Type: frame.TypeWaited, Sender: s.dialect.Identity.Public(), Payload: millis[:]}
	return f.Append(buf)
}

// Answers says whether msg is an ACK, a SKIP or WORK.
func (s *session) Answers(msg []byte) bool {
	return s.form == formExtended && len(msg) >= frame.BrepHeaderSize &&
		(typeOf(msg) == frame.TypeAck || typeOf(msg) == frame.TypeSkip || typeOf(msg) == frame.TypeWork)
}

// authenticate takes a frame before the peer is known.
func (s *session) authenticate(ctx context.Context, f *frame.Brep) error {
	if !s.acceptor.AwaitsToken() {
		s.options = f.Flags
		if server, _ := host.Of(s.port); server.Inbox == nil {
			s.options &^= frame.FlagLoginWorker
		}
	}
	answer, err := s.acceptor.Receive(f)
	if err != nil {
		return s.refuseHandshake(err)
	}
	if s.acceptor.AwaitsToken() {
		s.port.RaiseUnreadyLimit(handshake.MaxTokenFrame)
		s.port.Reply(transport.Binary, answer.Append(nil))
		return nil
	}
	peer, known := s.acceptor.Peer()
	if !known || peer.Role == handshake.RoleDialler {
		return s.authenticateRelay(ctx, answer, peer)
	}
	token := s.acceptor.Token()
	s.acceptor = nil
	s.key = peer.Key
	s.common = s.port.Shared(relay.RealmBrep, s.newCommon).(*common)
	if err := s.loadLists(ctx); err != nil {
		return err
	}
	if peer.Version == 2 {
		s.form = formExtended
		s.sent, s.number = s.common.memory.enter(s.key), s.common.memory.numbered()
	}
	s.port.SetForm(s.form)
	claim := relay.Claim{
		Address:  relay.KeyAddress(s.key),
		Greeting: answer.Append(nil),
		Kind:     transport.Binary,
		Weak:     peer.Version == 1,
		Token:    token,
	}
	if peer.Secondary {
		claim.Secondary, s.secondary = true, new(secondaryState)
	} else {
		claim.Acks, claim.InUse = peer.Version == 2, s.dialect.InUse
	}
	if claim.Acks {
		s.sent.consumers.Add(1)
	}
	if peer.Version == 2 && s.options&frame.FlagLoginIncoming != 0 {
		claim.Announce = s.announce
	}
	if (claim.Acks || s.isStandby()) && s.options&frame.FlagLoginWaited != 0 {
		claim.Stamp = s.stamp
	}
	if peer.Version == 2 && s.options&frame.FlagLoginSmallFrames != 0 {
		claim.MessageBytes = s.dialect.Limits().MessageBytes // the default, whatever this relay accepts
	}
	if s.StandbyRank() == standby.Yielding {
		claim.Selects = mayBeAboutGroups
	}
	if err := s.claimAsUserOrGuest(ctx, claim); err != nil {
		return err
	}
	if s.restriction != asNewDevice {
		s.rememberLogin(ctx)
	}
	if peer.Version == 2 {
		if s.restriction == unrestricted {
			s.connectPush(ctx)
			s.renewRecords(ctx)
		}
		s.watchLife()
		if s.dialect.Keepalive > 0 {
			s.keepalive = startKeepalive(s)
		}
	}
	return nil
}

// refuseHandshake turns an error of the handshake into what the peer may see of it.
func (s *session) refuseHandshake(err error) error {
	var he *handshake.Error
	if !errors.As(err, &he) {
		return err
	}
	r := &relay.Refusal{Code: relay.Code(he.Code), Err: err}
	switch {
	case errors.Is(err, protocol.ErrOlder):
		r.Reason = reason.TooOld
	case errors.Is(err, protocol.ErrNewer):
		r.Reason = reason.TooNew
	default:
		return r
	}
	server, _ := host.Of(s.port)
	s.port.Shared(relay.RealmBrep, s.newCommon).(*common).releaseWarnings.Do(func() {
		server.Log.Warn("brep: refused a client or relay of another release; at most one is logged each minute", "reason", r.Reason)
	})
	s.replyError(relay.ID{}, r.Code, r.Reason) // On TCP, the end of a connection carries no reason, so send it first.
	return r
}

// Close tells the peer of an extended session why it ends.
func (s *session) Close(err error) {
	s.keepalive.stop()
	if p := s.pushes(); p != nil {
		p.Disconnect(s.key, s)
	}
	if s.optional != nil {
		s.optional.close()
	}
	if s.sent != nil {
		if s.secondary == nil {
			s.sent.consumers.Add(-1)
		}
		s.common.memory.leave(s.sent)
	}
	r := relay.AsRefusal(err)
	switch {
	case s.form != formExtended || r.Code == relay.CodeNone:
	case r.Code == relay.CodeGoingAway:
		away := frame.GoAway{After: r.RetryAfter}
		s.reply(frame.TypeGoAway, 0, away.Append(nil))
	default:
		s.replyError(relay.ID{}, r.Code, r.Sentence())
	}
}
