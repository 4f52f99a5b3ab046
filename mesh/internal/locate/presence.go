package locate

import (
	"iter"
	"maps"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/mesh/internal/linkframe"
	"github.com/sotto-relay/sotto/mesh/internal/peering"
)

// minRenewal is by how much an attachment must extend the previous one to be announced.
const minRenewal = time.Minute

// Presence holds the clients that are attached to this relay, and announces them to their owners.
type Presence struct {
	cfg       *Config
	registry  *Registry
	announcer *Announcer
	clients   map[crypto.PublicKey]*attachedClient
}

type attachedClient struct {
	*Attachment
	told relaySet
}

// Len returns the number of attached clients.
func (p *Presence) Len() int { return len(p.clients) }

// Get returns the attachment of a client to this relay, or nil.
func (p *Presence) Get(client crypto.PublicKey) *Attachment {
	if c := p.clients[client]; c != nil {
		return c.Attachment
	}
	return nil
}

// Told reports whether an owner has been told that a client is here.
func (p *Presence) Told(client, owner crypto.PublicKey) bool {
	c := p.clients[client]
	return c != nil && c.told[owner]
}

// Attach records and announces an attachment to this relay, and has the client's mail fetched.
func (p *Presence) Attach(a *Attachment, now time.Time) {
	if old := p.Get(a.Client); old != nil && a.NotAfter.Sub(old.NotAfter) < minRenewal {
		return
	}
	p.cfg.Attested.put(a.Client, p.cfg.Self)
	c := &attachedClient{a, make(relaySet)}
	p.clients[a.Client] = c
	p.announce(a.Client, now)
	if !c.told[p.cfg.Self] { // we are not an owner, but a holder may have told us directly
		p.fetchFromHolders(a.Client, now)
	}
	p.cfg.Fetcher.Renew(a, now)
}

// LoggedIn has the mail of a client claimed, unless it is expected to attach.
func (p *Presence) LoggedIn(client crypto.PublicKey, now time.Time) {
	if !p.cfg.Attested.Has(client) {
		p.fetchFromHolders(client, now)
	}
}

// Detach tells a client's owners that it has left.
func (p *Presence) Detach(client crypto.PublicKey, now time.Time) {
	c := p.clients[client]
	p.remove(client)
	if c == nil {
		return
	}
	for owner := range c.told {
		if owner == p.cfg.Self {
			p.registry.removeAttachment(client, owner)
		} else {
			p.cfg.Network.Send(owner, hereFrame(c.Attachment, true), now)
		}
	}
}

// AnswerQuery answers QUERY_CLIENT. If the client has an attachment, that is sent first.
func (p *Presence) AnswerQuery(l *peering.Link, client crypto.PublicKey) error {
	answer := frame.NodeInfo{Subtype: frame.NodeInfoQueryResponse, Client: client}
	if p.cfg.Server.HasReceiver(AddressOf(client)) {
		answer.Found, answer.Relay = true, p.cfg.Self
		if a := p.Get(client); a != nil {
			at := linkframe.At{Client: client, Places: []linkframe.Place{{Attachment: a.Signed, Address: p.cfg.Network.Address(p.cfg.Self)}}}
			l.Reply(frame.TypeAt, at.Append(nil))
		}
	}
	payload, err := answer.Append(nil)
	if err == nil {
		l.Reply(frame.TypeNodeInfo, payload)
	}
	return err
}

func (p *Presence) remove(client crypto.PublicKey) {
	delete(p.clients, client)
	p.cfg.Fetcher.Cancel(client)
}

// fetch asks the relay that holds a client's mail to send it, if the client is connected here.
func (p *Presence) fetch(client, holder crypto.PublicKey, now time.Time) {
	if a := p.Get(client); a != nil {
		p.cfg.Fetcher.Fetch(a, holder, now)
	} else if !p.cfg.Attested.Has(client) && p.cfg.Server.HasReceiver(AddressOf(client)) {
		p.cfg.Fetcher.Claim(client, holder, now)
	}
}

func (p *Presence) fetchFromHolders(client crypto.PublicKey, now time.Time) {
	for _, holder := range p.registry.Holders(client, now) {
		p.fetch(client, holder, now)
	}
}

func (p *Presence) all() iter.Seq[crypto.PublicKey] { return maps.Keys(p.clients) }

func (p *Presence) announce(client crypto.PublicKey, now time.Time) {
	c := p.clients[client]
	if c == nil {
		return
	}
	if !c.NotAfter.After(now) {
		p.remove(client)
		return
	}
	for _, owner := range p.announcer.owners(client) {
		switch {
		case c.told[owner]:
		case owner == p.cfg.Self:
			p.registry.addAttachment(c.Attachment)
			p.fetchFromHolders(client, now)
			c.told[owner] = true
		case p.announcer.send(owner, hereFrame(c.Attachment, false), now):
			c.told[owner] = true
		}
	}
}

func (p *Presence) forgetTold(relayKey crypto.PublicKey) (clients []crypto.PublicKey) {
	for client, c := range p.clients {
		if c.told[relayKey] {
			delete(c.told, relayKey)
			clients = append(clients, client)
		}
	}
	return clients
}

func hereFrame(a *Attachment, gone bool) frame.Brep {
	here := linkframe.Here{Attachment: a.Signed, Gone: gone}
	return frame.Brep{Type: frame.TypeHere, Sender: a.Relay, Payload: here.Append(nil)}
}
