package brep

import (
	"context"
	"encoding/hex"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/internal/wire/passwire"
	"github.com/sotto-relay/sotto/internal/wire/poolwire"
	"github.com/sotto-relay/sotto/internal/wire/pushwire"
	"github.com/sotto-relay/sotto/internal/wire/reason"
	"github.com/sotto-relay/sotto/internal/wire/recordwire"
	"github.com/sotto-relay/sotto/internal/wire/role"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/internal/host"
	"github.com/sotto-relay/sotto/relay/internal/standby"
)

// A requestHandler carries out the REQUEST frames of one session. It has a method for each verb, most
// of them in the file of their feature, and no access to the handshake, messages or receipts.
//
// The session creates one for each call, so that an idle session stores only the requestState.
type requestHandler struct {
	*peerConn
	state       *requestState
	secondary   bool // the session does not consume the inbox at present
	standby     standby.Rank
	restriction restriction
	reader      *session // nil unless the session can hold back pushes
}

// A requestState is what a session's requestHandler remembers between calls. It may be used only during
// Receive, and not by the callbacks of the mesh.
type requestState struct {
	asked   *request // the find_match that is being answered
	visible bool     // see set_visible

	keepsUp atomic.Bool // see set_pace; unlike the rest, it is read by publishers at any time
}

// A method carries out a request. If it returns no error, it has answered the request, or will do so when the mesh has replied.
type method func(requestHandler, context.Context, *request) error

// needsLogs returns a method that calls do if the relay keeps logs, and otherwise refuses the request.
func needsLogs(do method) method {
	return func(h requestHandler, ctx context.Context, q *request) error {
		if !h.keepsLogs() {
			return unavailable(h.whyNoLogs())
		}
		return do(h, ctx, q)
	}
}

// methodFor returns the method for a verb, or nil.
func methodFor(verb string) method {
	switch verb {
	case "capabilities":
		return requestHandler.capabilities
	case "auth":
		return requestHandler.auth
	case "find_match":
		return requestHandler.findMatch
	case "cancel_match":
		return requestHandler.cancelMatch
	case "join_room":
		return requestHandler.joinRoom
	case "leave_room":
		return requestHandler.leaveRoom
	case "subscribe":
		return requestHandler.subscribe
	case "unsubscribe":
		return requestHandler.unsubscribe
	case "put_card":
		return requestHandler.putCard
	case "get_card":
		return requestHandler.getCard
	case logs.PutLastingVerb:
		return needsLogs(requestHandler.putLastingCard)
	case logs.GetLastingVerb:
		return needsLogs(requestHandler.getLastingCards)
	case "block", "unblock", "reserve", "unreserve":
		return requestHandler.changeList
	case "is_blocked":
		return requestHandler.isBlocked
	case "set_pace":
		return requestHandler.setPace
	case "set_visible":
		return requestHandler.setVisible
	case "watch":
		return requestHandler.watch
	case "unwatch":
		return requestHandler.unwatch
	case "bind":
		return requestHandler.bind
	case "unbind":
		return requestHandler.unbind
	case role.ClaimVerb:
		return requestHandler.claimPrimary
	case "attach":
		return requestHandler.attach
	case logs.GroupsVerb:
		return needsLogs(requestHandler.listGroups)
	case logs.LeaveVerb:
		return needsLogs(requestHandler.leaveGroup)
	case logs.HasLeftVerb:
		return needsLogs(requestHandler.hasLeft)
	case logs.PutMoveVerb:
		return needsLogs(requestHandler.putMove)
	case logs.GetMoveVerb:
		return needsLogs(requestHandler.getMove)
	case logs.RoomVerb:
		return needsLogs(requestHandler.logRoom)
	case pushwire.PutVerb:
		return requestHandler.putPush
	case pushwire.ListsVerb:
		return requestHandler.changePushLists
	case pushwire.DeleteVerb:
		return requestHandler.deletePush
	case pushwire.SilenceVerb:
		return requestHandler.silenceOthers
	case recordwire.ListVerb:
		return requestHandler.listRecords
	case recordwire.GetVerb:
		return requestHandler.getRecord
	case recordwire.PutVerb:
		return requestHandler.putRecord
	case passwire.PutVerb:
		return requestHandler.putPasses
	case passwire.AddGuestVerb:
		return requestHandler.addGuest
	case passwire.PutDeviceVerb, passwire.DeleteDeviceVerb:
		return requestHandler.changeDevicePass
	case poolwire.ListVerb:
		return requestHandler.listDead
	case poolwire.ReviveVerb, poolwire.DeleteVerb:
		return requestHandler.changeDead
	case "erase":
		return requestHandler.erase
	}
	return nil
}

// handle answers a REQUEST with a RESPONSE, or with an ERROR if it has no number.
func (h requestHandler) handle(ctx context.Context, f *frame.Brep) {
	q, err := readRequest(f.Payload)
	if err != nil {
		r := relay.AsRefusal(err)
		h.replyError(f.ID, r.Code, r.Sentence())
		return
	}
	err = h.carryOut(ctx, q)
	if err != nil {
		h.refuse(q, err)
	}
}

func (h requestHandler) carryOut(ctx context.Context, q *request) error {
	var err error
	switch h.restriction {
	case asApplicant:
		err = h.checkApplicantRequest(q)
	case asNewDevice:
		err = checkNewDeviceRequest(q)
	}
	if err != nil {
		return err
	}
	do := methodFor(q.verb)
	if do == nil {
		return errUnknownVerb
	}
	return do(h, ctx, q)
}

// refuse answers a request with an error.
func (h requestHandler) refuse(q *request, err error) {
	r := relay.AsRefusal(err)
	h.reply(frame.TypeResponse, 0, frame.AppendRefusal(nil, q.number, frame.Code(r.Code), r.Sentence()))
}

// respond answers a request that has succeeded.
func (h requestHandler) respond(q *request, answer []byte) {
	h.reply(frame.TypeResponse, 0, frame.AppendResponse(nil, q.number, answer))
}

// done answers a request that has succeeded and has no result.
func (h requestHandler) done(q *request) error {
	h.respond(q, frame.AppendDone(nil, q.verb))
	return nil
}

// auth renews the authorization of the session with a token.
func (h requestHandler) auth(ctx context.Context, q *request) error {
	token, err := q.text("token")
	if err != nil {
		return err
	}
	if err := h.port.Renew(token); err != nil {
		return err
	}
	if h.pushes() != nil {
		h.renewPush(ctx, h.parts().device)
	}
	return h.done(q)
}

func (h requestHandler) findMatch(_ context.Context, q *request) error {
	game, err := q.name("game")
	if err != nil {
		return err
	}
	_, conn := host.Of(h.port)
	conn.PingBeforeMatches(h.peerConn.pingForMatch)
	h.state.asked = q
	defer func() { h.state.asked = nil }()
	return instead(h.port.Match(name(game)), errGames)
}

func (h requestHandler) cancelMatch(_ context.Context, q *request) error {
	game, err := q.name("game")
	if err != nil {
		return err
	}
	h.port.CancelMatch(name(game))
	h.respond(q, frame.AppendMatchCancelled(nil, game))
	return nil
}

// notifyMatch passes on a NoticeWaiting or NoticeMatched, either as the answer to the findMatch that is
// running, or as an event.
func (h requestHandler) notifyMatch(n *relay.Notice) {
	answer := frame.AppendWaiting(nil, n.Name.Name)
	if n.Kind == relay.NoticeMatched {
		answer = frame.AppendMatched(nil, n.Name.Name, hex.EncodeToString([]byte(n.Peer.Name)))
	}
	if n.Asked {
		h.respond(h.state.asked, answer)
	} else {
		h.reply(frame.TypeResponse, 0, answer)
	}
}

func (h requestHandler) capabilities(ctx context.Context, q *request) error {
	if h.restriction == unrestricted {
		if err := h.greetDevice(ctx, q); err != nil {
			return err
		}
		h.startNotices()
	}
	l := h.port.Limits()
	c := frame.Capabilities{
		Version: h.dialect.Version, Dialect: h.dialect.Name(), Transports: h.dialect.Transports,
		Limits: frame.CapabilitiesLimits{
			MessageBytes:      l.MessageBytes - frame.BrepHeaderSize,
			MessagesPerSecond: max(0, l.MessageRate),
			MessageBurst:      max(0, l.MessageBurst),
			SourceConnections: max(0, l.SourceConnections),
			NameBytes:         frame.MaxName,
			TopicBytes:        l.TopicBytes,
			TopicLevels:       l.TopicLevels,
			Subscriptions:     max(0, l.Subscriptions),
			Rooms:             max(0, l.Groups),
			Matches:           max(0, l.Matches),
			RoomMembers:       max(0, l.GroupMembers),
			InboxMessages:     max(0, l.InboxMessages),
			InboxSeconds:      max(0, int64(l.InboxTTL/time.Second)),
			InboxSenderBytes:  min(l.InboxSenderBytes, l.InboxBytes),
		},
		LoadTier:        h.port.Load().String(),
		Time:            time.Now().UnixMilli(),
		KeepaliveMillis: max(0, h.dialect.Keepalive.Milliseconds()),
		STUNPort:        int(h.dialect.STUNPort),
	}
	if n := min(l.InboxPerSender, l.InboxMessages); n != h.dialect.Limits().InboxPerSender {
		c.Limits.InboxSenderMessages = n
	}
	if l.ByteRate > 0 {
		c.Limits.BytesPerSecond, c.Limits.ByteBurst = l.ByteRate, l.ByteBurst
	}
	if l.PublicationRate > 0 {
		c.Limits.PublicationsPerSecond, c.Limits.PublicationBurst = l.PublicationRate, l.PublicationBurst
	}
	h.listFeatures(&c)
	h.listLifetimes(&c.Limits)
	switch p := h.pushes(); {
	case h.restriction == asApplicant:
		restrictFeatures(&c, reason.Applicant, "durable")
		c.Features = append(c.Features, passwire.ApplicantFeature)
	case h.restriction == asNewDevice:
		restrictFeatures(&c, reason.NewDevice, "channels")
	case p != nil:
		c.PushKey = p.Sender.PublicKey()
	}
	h.respond(q, c.Append(nil))
	return nil
}
