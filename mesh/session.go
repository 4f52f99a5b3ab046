package mesh

import (
	"context"
	"errors"
	"time"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/mesh/internal/cards"
	"github.com/sotto-relay/sotto/mesh/internal/channels"
	"github.com/sotto-relay/sotto/mesh/internal/handoff"
	"github.com/sotto-relay/sotto/mesh/internal/peering"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/transport"
)

// A session passes each frame of one link to the part that handles it. It implements
// peering.Session.
type session struct {
	parts    *parts
	link     *peering.Link
	out      *handoff.Outbound
	in       *handoff.Inbound
	leases   *handoff.Leases
	cards    *cards.Receiver
	channels *channels.Receiver
}

func (s *session) Receive(ctx context.Context, k transport.Kind, msg []byte) error {
	if k != transport.Binary {
		return &relay.Refusal{Code: relay.CodeMalformed, Close: transport.CloseUnsupported}
	}
	f, err := frame.DecodeBrep(msg)
	if err != nil {
		return &relay.Refusal{Code: relay.CodeMalformed, Err: err}
	}
	now := time.Now()
	s.link.Heard(now)
	if f.IsChannel() {
		err = s.channels.HandleFrame(&f, msg, now)
	} else {
		err = s.receiveOther(ctx, f, msg, now)
	}
	if errors.Is(err, frame.ErrMalformed) {
		s.link.Reject(4, "malformed frame")
		return nil
	}
	return err
}

// receiveOther takes f by value, because it escapes here and channel frames must not allocate.
func (s *session) receiveOther(ctx context.Context, f frame.Brep, msg []byte, now time.Time) (err error) {
	switch {
	case handoff.IsMessage(f.Type):
		err = s.in.HandleMessage(&f, msg, now)
	case f.Type == frame.TypeReceipt:
		err = s.out.HandleReceipt(f.Payload, now)
	case f.Type == frame.TypeWaited && !s.in.AwaitsEntry(): // any further ones count towards a flood
		err = s.in.HandleWaited(f.Payload)
	case f.Type == frame.TypeEntry:
		err = s.in.HandleEntry(f.Payload, now)
	case f.Type == frame.TypeDone:
		err = s.leases.HandleDone(f.Payload, now)
	case f.Type == frame.TypeCardQuery, f.Type == frame.TypeCardAnswer:
		err = s.cards.Handle(ctx, &f, now)
	case s.link.Control.AllowN(now, 1):
		err = s.receiveControl(&f, now)
	default:
		s.link.Reject(1, "flood")
	}
	return err
}

// receiveControl handles the frames about relays and about where clients and their mail are.
func (s *session) receiveControl(f *frame.Brep, now time.Time) error {
	loc := s.parts.locate
	switch f.Type {
	case frame.TypeNodeInfo:
		return s.receiveNodeInfo(f.Payload, now)
	case frame.TypeHere:
		return loc.Rendezvous.HandleHere(s.link, f.Payload, now)
	case frame.TypeWhere:
		return loc.Rendezvous.HandleWhere(s.link, f.Payload, now)
	case frame.TypeMail:
		return loc.Rendezvous.HandleMail(s.link, f, now)
	case frame.TypeAt:
		return loc.Finder.HandleAt(s.link, f.Payload, now)
	case frame.TypeFetch:
		return s.leases.HandleFetch(f.Payload, now)
	case frame.TypeClaim:
		return s.leases.HandleClaim(f.Payload, now)
	case frame.TypeEndpointQuery:
		return s.channels.HandleQuery(f.Payload)
	case frame.TypeEndpointAnswer:
		return s.channels.HandleAnswer(f.Payload, now)
	case frame.TypeLinkLimit:
		return s.link.HandleLimit(f.Payload)
	case frame.TypeIntroduce:
		return s.parts.net.Introducer.Handle(s.link, f.Payload, now)
	case frame.TypePing:
		return s.link.HandlePing(f.Payload)
	case frame.TypePong:
		s.in.HandlePong(f.Payload)
	case frame.TypeGoAway, frame.TypeError:
	case frame.TypeHandshake:
		return &relay.Refusal{Code: relay.CodeDenied, Reason: "the handshake is over"}
	default:
		s.link.Ignore("unknown type")
	}
	return nil
}

func (s *session) receiveNodeInfo(payload []byte, now time.Time) error {
	n, err := frame.DecodeNodeInfo(payload)
	if errors.Is(err, frame.ErrUnknownSubtype) {
		s.link.Ignore("NODE_INFO")
		return nil
	}
	if err != nil {
		return err
	}
	p := s.parts
	p.exec.Lock()
	defer p.exec.Unlock()
	switch n.Subtype {
	case frame.NodeInfoQueryClient:
		return p.locate.Presence.AnswerQuery(s.link, n.Client)
	case frame.NodeInfoQueryResponse:
		p.locate.Finder.QueryAnswered(s.link, n.Client, n.Found && n.Relay == s.link.Key, now)
	default:
		p.net.Gossip.Receive(s.link, &n, now)
	}
	return nil
}

// Excess drops a frame that is too long. The other relay knows our limit.
func (s *session) Excess(*relay.Refusal, []byte) error {
	s.link.Reject(1, "too long")
	return nil
}

func (s *session) Settled(r relay.Receipt) { s.in.Settled(r) }

func (s *session) Activate(now time.Time) { s.parts.linkUp(s.link, now) }

func (s *session) Check(now time.Time) (stalled bool) { return s.out.Check(now) }

// Close takes back what the link has not answered.
func (s *session) Close(err error) {
	p := s.parts
	p.exec.Lock()
	defer p.exec.Unlock()
	now := time.Now()
	current := p.net.Table.Remove(s.link)
	s.out.Close(now)
	s.leases.Close()
	s.channels.Close()
	p.locate.Finder.LinkClosed(s.link)
	mayHaveLost := !peering.ClosedAsIdle(err) && p.exec.Running()
	if mayHaveLost {
		p.handoff.Receipts.Lost(s.link.Key, now)
	}
	if !current {
		return
	}
	p.stopWaiting(s.link.Key, now)
	if mayHaveLost {
		p.sendAgain(s.link.Key)
	}
}
