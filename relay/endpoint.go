package relay

import (
	"github.com/sotto-relay/sotto/relay/internal/sendq"
	"github.com/sotto-relay/sotto/relay/msg"
)

// An Endpoint names one session among those of an address; see [Port.Bind]. Messages for endpoints
// are never stored, acknowledged or copied. They pass the recipient's window and backlog in a queue
// of their own, which senders share fairly, and are dropped if that is full (Limits.EndpointBytes).
type Endpoint = msg.Endpoint

// An endpointForwarder is a Forwarder that can reach endpoints at other relays. ForwardToEndpoint
// returns CodeNone if it has taken a copy of m, and otherwise a refusal. It is called without locks,
// by the session of sender, and answers that with [Port.Offer] if m proves undeliverable later.
type endpointForwarder interface {
	ForwardToEndpoint(sender *Port, e Endpoint, m *Message) Code
}

// Bind directs the messages for an endpoint of the session's address to this session, until it
// unbinds, ends or moves to another address. Of several sessions, the one that bound last gets them.
// The error is a [*Refusal], with CodeQuota beyond Limits.Endpoints.
func (p *Port) Bind(e Endpoint) error {
	a, ok := p.recipient.Address()
	if !ok {
		return &Refusal{Code: CodeNotAuthenticated}
	}
	p.queue.ExpectFair()
	if !p.server.endpoints.Bind(p, a, e, p.server.limits.Endpoints) {
		p.Limited("Endpoints")
		return &Refusal{Code: CodeQuota, Reason: "too many endpoints"}
	}
	return p.server.backend.claims.setBound(p, e, true)
}

// Unbind undoes Bind. It does nothing if the session has not bound e.
func (p *Port) Unbind(e Endpoint) {
	p.server.endpoints.Unbind(p, p.Address(), e)
	_ = p.server.backend.claims.setBound(p, e, false) // if this fails, the connection ends
}

// Bound reports whether a session of this server holds the endpoint e of a. A Forwarder may call it at
// any time.
func (s *Server) Bound(a Address, e Endpoint) bool {
	_, ok := s.endpoints.Holder(canonical(a), e)
	return ok
}

// SendToEndpoint is like [Port.Send] for the endpoint e of m.To. The status is Refused, with
// CodeNotHere if nobody holds the endpoint, or else Delivered, although the message may be dropped.
func (p *Port) SendToEndpoint(e Endpoint, m *Message) Outcome {
	s := p.server
	m.From = p.Address()
	if m.From == (Address{}) {
		return s.ledger.Refuse(CodeNotAuthenticated)
	}
	if !p.identity.maySendTo(m.To) {
		s.warnNoChannel.Do(func() {
			s.log.Warn("a client may not open a channel, because its token or permit lists other recipients; " +
				"to answer a request, add the caller to that list; " +
				"to pair by a code or to link a device, give both sides tokens without it")
		})
		return s.refuse(errRecipientDenied)
	}
	if hook := s.Policy.Send; hook != nil {
		if r := ask(p, hookSend, hook, p.identity.sendInfo(m)); r != nil {
			return s.refuse(r)
		}
	}
	return s.backend.mail.sendToEndpoint(p, e, m)
}

// ArriveAtEndpoint is like [Port.Arrive] for the endpoint e of m.To. The Outcome is as for
// [Port.SendToEndpoint].
func (p *Port) ArriveAtEndpoint(e Endpoint, m *Message) Outcome {
	s := p.server
	if s.screens(m.To, m.From) {
		return s.ledger.Refuse(CodeDenied)
	}
	if r := p.askAboutArrival(m); r != nil {
		return s.ledger.Refuse(r.Code)
	}
	if !p.offerToHolder(e, m) {
		return s.ledger.Refuse(CodeNotHere)
	}
	return Outcome{Status: Delivered}
}

func (p *Port) offerToHolder(e Endpoint, m *Message) bool {
	holder, ok := p.server.endpoints.Holder(m.To, e)
	return ok && holder.Offer(m, p)
}

// Offer puts m into this connection's queue of messages for endpoints, without any check. It
// returns false if the connection is closing or cannot carry m. It may be called from any goroutine.
//
// A message whose From is zero is the relay's own, such as a refusal. It does not count in Stats,
// and uses the share of m.To. Unlike a Reply it is dropped if there is no room.
//
// The write happens when the connection via has handled its current batch of messages. If via is
// nil, it happens on a new goroutine, and the caller may hold locks.
func (p *Port) Offer(m *Message, via *Port) bool {
	if via == nil {
		return p.offer(m, nil)
	}
	return p.offer(m, &via.flusher)
}

func (p *Port) offer(m *Message, f *sendq.Flusher) bool {
	if m.From == (Address{}) && p.muted.Load() { // see consultFor
		return false
	}
	result, dropped := p.queue.PushFair(m)
	if dropped {
		p.Limited("EndpointBytes")
	}
	switch {
	case result != sendq.NeedsFlush:
	case f != nil:
		f.Schedule(&p.queue)
	default:
		go p.queue.Flush()
	}
	return result.OK() || result == sendq.Full
}
