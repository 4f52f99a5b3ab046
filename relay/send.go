package relay

import (
	"context"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay/internal/delivery"
)

// Send sets m.From to the session's address and routes m to the recipient's session, another
// relay or the inbox. It waits only for Policy.Send. If the status is Pending, the final
// outcome is reported through [Settler]. Send does not retain m, so a session can reuse one
// Message to avoid allocations.
//
// In a cluster, every message that can be stored is, and Send also waits while too many are pending.
// The final outcome for a connected recipient is Delivered, followed by a NoticeStored.
func (p *Port) Send(m *Message) Outcome {
	m.From = p.Address()
	if !p.identity.maySendTo(m.To) {
		return p.server.refuse(errRecipientDenied)
	}
	if p.server.refusesCleartext(m) {
		return p.server.refuse(errCleartext)
	}
	if hook := p.server.Policy.Send; hook != nil {
		if r := ask(p, hookSend, hook, p.identity.sendInfo(m)); r != nil {
			return p.server.refuse(r)
		}
	}
	if c := p.clustered; c != nil { // not left to the backend, to save an indirect call for each message
		return c.Mail.Send(&c.Sender, m, &p.origin, p.reader.receivedAt())
	}
	return p.server.router.Send(m, &p.origin, p.reader.receivedAt())
}

// Arrive delivers a message forwarded by another relay. If the recipient has no local
// session, it is refused with CodeNotHere. m.From is used as given. The realm's [Screener]
// and Policy.Send are consulted, and the Outcome is as for [Port.Send]. The inbox limits are
// those of the recipient's dialect, except where Limits.Dialects sets them for this one.
func (p *Port) Arrive(m *Message) Outcome {
	if p.server.screens(m.To, m.From) {
		return p.server.ledger.Refuse(CodeDenied)
	}
	if r := p.askAboutArrival(m); r != nil {
		return p.server.ledger.Refuse(r.Code)
	}
	return p.server.backend.mail.arrive(p, m)
}

// Keep stores a message transferred from another relay's inbox, with the same checks as
// [Port.Arrive]. It does so even if the recipient is online, so the outcome is never
// Delivered. Stored means that the inbox has committed the message.
func (p *Port) Keep(m *Message) Outcome {
	if p.server.screens(m.To, m.From) {
		o := p.server.ledger.Refuse(CodeDenied)
		o.Screened = true
		return o
	}
	if r := p.askAboutArrival(m); r != nil {
		return p.server.ledger.Refuse(r.Code)
	}
	return p.server.backend.mail.keep(p, m)
}

var errCleartext = &Refusal{Code: CodeDenied, Reason: "this relay accepts only encrypted messages"}

// refusesCleartext reports whether m is not encrypted although the server's node requires that.
func (s *Server) refusesCleartext(m *Message) bool {
	return s.host.IsCleartext != nil && s.host.IsCleartext(m)
}

// askAboutArrival consults Policy.Send about a message from another relay. A refusal never ends the
// link.
func (p *Port) askAboutArrival(m *Message) *Refusal {
	if p.server.refusesCleartext(m) {
		return errCleartext
	}
	if hook := p.server.Policy.Send; hook != nil {
		return consultFor(p, hookSend, hook, p.identity.sendInfo(m))
	}
	return nil
}

// arrivalOrigin returns the origin of a message from another relay.
func (p *Port) arrivalOrigin(realm Realm) *delivery.Origin {
	origin := p.origin
	origin.Quota = p.arrivalQuota(realm)
	return &origin
}

// Acknowledge records that the peer has received the message with the given sender and id.
// It is ignored if no such message awaits acknowledgement or was skipped. If proof is not
// empty, the sender gets it in a NoticeAcknowledged.
func (p *Port) Acknowledge(from Address, id ID, proof []byte) {
	p.recipient.Acknowledge(from, id, proof)
}

// Skip takes a message out of the session's window without acknowledging it. The message stays
// in the inbox for the next session, or is put there. If there is no room for it, it is dropped
// and its sender gets a NoticeDropped. Skip is ignored if no such message awaits acknowledgement.
func (p *Port) Skip(from Address, id ID) { p.recipient.Skip(from, id) }

// Durable reports whether the server's inbox survives a crash. declared is the answer for a store
// that does not know; see [inbox.IsDurable].
func (p *Port) Durable(declared bool) bool {
	s := p.server
	durable := inbox.IsDurable(s.Inbox, declared)
	if declared && !durable {
		s.warnNotDurable.Do(func() {
			s.log.Warn("Durable is set, but the inbox does not survive a crash, so the setting is ignored", "dialect", p.identity.dialect)
		})
	}
	return durable
}

// Queued returns the number of messages in the inbox of a. Errors are logged.
func (p *Port) Queued(a Address) int {
	s := p.server
	if s.Inbox == nil {
		return 0
	}
	n, _, err := s.Inbox.Count(s.ctx, a)
	if p.checkCluster(err) != nil && p.clusterLost() == nil {
		s.log.Error("cannot count the messages in an inbox", "err", err)
	}
	return n
}

// EraseInbox deletes the stored messages for the session's address and returns the number
// deleted, even if the inbox then returns an error. Messages already queued for the peer may
// still be delivered.
func (p *Port) EraseInbox(ctx context.Context) (n int, err error) {
	a, ok := p.recipient.Address()
	if !ok {
		return 0, nil
	}
	n, err = p.server.router.Erase(ctx, a)
	return n, p.checkCluster(err)
}
