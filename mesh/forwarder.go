package mesh

import (
	"time"

	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/mesh/internal/channels"
	"github.com/sotto-relay/sotto/mesh/internal/handoff"
	"github.com/sotto-relay/sotto/mesh/internal/locate"
	"github.com/sotto-relay/sotto/relay"
)

// This file has the methods that the server calls.

// Forward takes over a message and looks for its recipient at other relays. It returns false
// if the message is not between two brep clients, or if the Mesh is not running and is not
// still returning earlier messages for the recipient. It implements [relay.Forwarder].
func (m *Mesh) Forward(f *relay.Forwarded) (taken bool) {
	if f.To.Realm == relay.RealmBrep { // other realms need not wait for the lock
		m.ifStarted(func(p *parts, now time.Time) { taken = p.handoff.Router.Forward(f, now) })
	}
	return taken
}

// ForwardReply sends a message that is SecondaryOnly to the linked relays from which secondary
// sessions of its recipient have recently written to its sender. It reports whether there was
// one. The server calls it.
func (m *Mesh) ForwardReply(reply *relay.Message) (sent bool) {
	m.ifStarted(func(p *parts, now time.Time) { sent = p.handoff.Replies.Forward(reply, now) })
	return sent
}

// ForwardToEndpoint sends a channel frame to the relay that has its endpoint, and returns CodeNone or
// a refusal. If the endpoint has to be looked up and is not found, sender gets a BOUNCE. The server
// calls it.
func (m *Mesh) ForwardToEndpoint(sender *relay.Port, e relay.Endpoint, msg *relay.Message) (refusal relay.Code) {
	if msg.To.Realm != relay.RealmBrep || len(msg.Data) < frame.BrepHeaderSize {
		return relay.CodeNotHere
	}
	c, err := frame.DecodeChannel(msg.Data[frame.BrepHeaderSize:])
	if err != nil || c.To != e {
		return relay.CodeNotHere
	}
	var link channels.Port
	running := m.ifRunning(func(p *parts, now time.Time) { link, refusal = p.channels.Route(sender, &c, msg, now) })
	if !running || link != nil && !link.Offer(msg, sender) {
		return relay.CodeNotHere
	}
	return refusal
}

// Follow sends n as a receipt to the relays that the message came from, dialling them if
// necessary. If they are not known, a read receipt goes to the relay where the sender is attached.
// It implements [relay.Follower].
func (m *Mesh) Follow(sender relay.Address, n relay.Notice) {
	if receipt, ok := handoff.ReceiptOf(sender, n); ok {
		m.ifRunning(func(p *parts, now time.Time) { p.handoff.Receipts.Send(receipt, now) })
	}
}

// Comes stops the transfer of a client's mail and releases its leases, because the client is
// logging in here. It implements [relay.Forwarder].
func (m *Mesh) Comes(a relay.Address) {
	if client, ok := locate.ClientOf(a); ok {
		m.ifStarted(func(p *parts, _ time.Time) { p.handoff.Lender.Reclaim(client) })
	}
}

// Came ends any lookup for a client that has logged in here, and returns the waiting
// messages to the server. If the client is not known to attach, it claims its mail. It implements [relay.Forwarder].
func (m *Mesh) Came(a relay.Address) {
	if client, ok := locate.ClientOf(a); ok {
		m.ifRunning(func(p *parts, now time.Time) {
			p.handoff.Router.LoggedIn(client)
			p.handoff.Lender.Forget(client)
			p.locate.Presence.LoggedIn(client, now)
		})
	}
}

// Went tells a client's owners that it has left, and announces any mail that remains here.
// It implements [relay.Forwarder].
func (m *Mesh) Went(a relay.Address) {
	if client, ok := locate.ClientOf(a); ok {
		m.ifRunning(func(p *parts, now time.Time) {
			if p.server.HasReceiver(a) {
				return
			}
			p.locate.Presence.Detach(client, now)
			if p.server.Waiting(a) {
				p.handoff.Lender.Stored(client, now)
			}
		})
	}
}

// Kept announces to a client's owners that mail is stored here, and resumes any transfer of
// it. It implements [relay.Forwarder].
func (m *Mesh) Kept(a relay.Address) {
	if client, ok := locate.ClientOf(a); ok {
		m.ifRunning(func(p *parts, now time.Time) {
			// A session that skips letters and does not attach leaves them to one at another relay.
			if !p.server.HasReceiver(a) || p.locate.Presence.Get(client) == nil {
				p.handoff.Lender.Stored(client, now)
			}
		})
	}
}

// Removed reports that entries have left an inbox. A relay that is not durable then confirms those
// entries to the durable relay that has kept their copies. The server calls it.
func (m *Mesh) Removed(a relay.Address) {
	if client, ok := locate.ClientOf(a); ok && !m.durable.Load() {
		m.ifRunning(func(p *parts, _ time.Time) { p.handoff.Borrowed.Removed(client) })
	}
}
