package mesh

import (
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/transport"
)

// Secondary sessions do not attach, so replies to them go back the way their messages came
// (spec native.md, "Secondary sessions").

// Replies are not acknowledged, so no window limits them. Each message allows a few instead.
const (
	repliesPerMessage = 4
	maxReplyCredit    = 256
)

// A replyRoute holds how many replies each relay of a secondary session may still be sent.
type replyRoute map[crypto.PublicKey]int

// expectReplies records the way back for a message that came over l.
func (l *link) expectReplies(f *frame.Brep, now time.Time) {
	if !f.FromSecondary() {
		return
	}
	m, key := l.m, course{f.Sender, crypto.PublicKey(f.Payload)}
	m.mu.Lock()
	defer m.mu.Unlock()
	route, ok := m.replies.get(key, now)
	if !ok {
		route = make(replyRoute)
	}
	if credit, known := route[l.key]; known || len(route) < sourcesMost {
		route[l.key] = min(credit+repliesPerMessage, maxReplyCredit)
	}
	m.replies.put(key, route, now.Add(crossedFor))
}

// ForwardReply sends a message that is SecondaryOnly to the linked relays from which secondary
// sessions of its recipient have recently written to its sender. It reports whether there was
// one. The server calls it.
func (m *Mesh) ForwardReply(reply *relay.Message) (sent bool) {
	to, ok := clientOf(reply.To)
	from, fromOK := clientOf(reply.From)
	if !ok || !fromOK {
		return false
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	route, _ := m.replies.get(course{to, from}, time.Now())
	for source, credit := range route {
		if l := m.links[source]; l != nil && credit > 0 {
			route[source]--
			data := onLink(reply.Data, reply.Flags, reply.ID)
			m.later(func() { l.port.Reply(transport.Binary, data) })
			sent = true
		}
	}
	return sent
}

// reply delivers a reply from another relay. It gets no receipt and is not passed on.
func (l *link) reply(f *frame.Brep, msg []byte) {
	l.port.Arrive(&relay.Message{
		To: addressOf(crypto.PublicKey(f.Payload)), From: addressOf(f.Sender),
		ID: f.ID, Form: frame.FormExtended, Flags: f.Flags, Data: msg, SecondaryOnly: true,
	})
}

// signedBySecondary reports whether f is authentic and from a secondary session, whose key may
// well be online here too.
func signedBySecondary(f *frame.Brep) bool {
	return f.Type == frame.TypeSealed && f.FromSecondary() &&
		crypto.VerifyFrame(f.Sender, uint8(f.Type), f.ID, f.Payload, &f.Signature) == nil
}
