package brep

import (
	"context"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/wire/fields"
	"github.com/sotto-relay/sotto/relay"
)

// This file implements spec channel.md, "Endpoints" and "At the relay".

var errEndpoint = &relay.Refusal{Code: relay.CodeMalformed, Reason: "invalid endpoint"}

// endpoint returns the field "endpoint", which must have 32 hex digits.
func (q *request) endpoint() (e relay.Endpoint, err error) {
	text, err := q.text("endpoint")
	if err != nil {
		return e, err
	}
	if !fields.DecodeHex(e[:], text) {
		return e, errEndpoint
	}
	return e, nil
}

func (h requestHandler) bind(_ context.Context, q *request) error {
	e, err := q.endpoint()
	if err != nil {
		return err
	}
	if err := h.port.Bind(e); err != nil {
		return err
	}
	return h.done(q)
}

func (h requestHandler) unbind(_ context.Context, q *request) error {
	e, err := q.endpoint()
	if err != nil {
		return err
	}
	h.port.Unbind(e)
	return h.done(q)
}

// forwardChannel sends a channel frame, whose encoding is msg, to its endpoint. The sender's flags
// and id are discarded.
func (s *session) forwardChannel(f *frame.Brep, msg []byte) error {
	c, err := frame.DecodeChannel(f.Payload[:min(len(f.Payload), frame.MaxChannelPayload)])
	if err != nil {
		return &relay.Refusal{Code: relay.CodeMalformed, Err: err}
	}
	switch {
	case f.Sender != s.key:
		s.port.Ignored("spoofed sender")
		return &relay.Refusal{Code: relay.CodeSpoofedSender}
	case len(f.Payload) > frame.MaxChannelPayload:
		s.port.Ignored("channel frame too large")
		s.bounce(&c, relay.CodeTooLarge)
	case s.common.blocks.has(c.Recipient, s.key):
		s.port.Ignored("blocked")
		s.bounce(&c, relay.CodeDenied)
	default:
		to := relay.Address{Realm: relay.RealmBrep, Name: borrow(f.Payload[:recipientSize])}
		s.msg = channelMessage(to, msg)
		o := s.port.SendToEndpoint(c.To, &s.msg)
		s.msg = relay.Message{} // it borrows from msg
		if o.Status == relay.Refused {
			s.bounce(&c, o.Code)
		}
	}
	return nil
}

// bounce tells the peer that c was not delivered. It is not a reply, which could overflow the
// connection's ControlBytes.
func (s *session) bounce(c *frame.Channel, code relay.Code) {
	if c.Kind == frame.ChannelBounce {
		return
	}
	b := c.Bounce(s.key, frame.Code(code))
	f := frame.Brep{Type: frame.TypeSealed, Sender: c.Recipient, Payload: b.Append(nil)}
	m := channelMessage(s.port.Address(), f.Append(nil))
	s.port.Offer(&m, s.port)
}

func channelMessage(to relay.Address, data []byte) relay.Message {
	return relay.Message{To: to, Form: formExtended, Flags: frame.FlagEphemeral, Ephemeral: true, Data: data}
}
