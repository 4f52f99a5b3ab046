package brep

import (
	"context"
	"encoding/base64"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/handshake"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/brepstore"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/transport"
)

// A Mesh takes over connections from other relays, and handles client requests that concern
// them. *mesh.Mesh implements it. Its methods may be called concurrently, and must not block.
type Mesh interface {
	// Admits reports whether to link with a relay that claims key, which is not yet
	// authenticated.
	Admits(key crypto.PublicKey) bool

	// Accept takes over the connection of an authenticated relay by calling Port.Become.
	Accept(p *relay.Port, peer handshake.Peer) error

	// Attach handles a client's signed statement that it is connected to this relay.
	Attach(client crypto.PublicKey, statement []byte) error

	// Servers returns the relays to announce to a client. Until cancel is called, it calls
	// added, from any goroutine, for each relay that is linked later.
	Servers(added func(address string)) (known []frame.ServerInfo, cancel func())

	// Find locates a client in the mesh. It calls tell, from any goroutine, with the key of
	// the client's relay, or with nil if the client was not found.
	Find(client crypto.PublicKey, tell func(relay *crypto.PublicKey))

	// Suggest handles a client's hint that there is a relay at address.
	Suggest(client crypto.PublicKey, address string)
}

// A cardMesh is a Mesh that exchanges cards with other relays. See the methods of mesh.Mesh.
type cardMesh interface {
	FindCard(client crypto.PublicKey, local brepstore.CardRecord, done func(brepstore.CardRecord))
	ShareCard(client crypto.PublicKey, local brepstore.CardRecord, done func(brepstore.CardRecord))
}

// A checkingMesh is a Mesh that compares the dialect's settings with its own.
type checkingMesh interface {
	CheckDialect(identity crypto.PublicKey, advertise string, sealedOnly bool)
}

// authenticateRelay goes on with the handshake of a relay that dialled (spec brep.md,
// "Relay to relay"): it has made itself known, or proved its key, or both of us are
// done.
func (s *session) authenticateRelay(ctx context.Context, answer *frame.Brep, peer handshake.Peer) error {
	if answer != nil {
		s.port.Reply(transport.Binary, answer.Append(nil))
	}
	if !s.acceptor.Done() {
		return nil
	}
	s.common = s.port.Shared(relay.RealmBrep, s.newCommon).(*common) // The core asks it about the other relay's messages.
	if err := s.loadLists(ctx); err != nil {
		return err
	}
	return s.dialect.Mesh.Accept(s.port, peer)
}

// attach takes a statement of the client about where it is (spec mesh.md).
func (h requestHandler) attach(_ context.Context, q *request) error {
	if h.dialect.Mesh == nil {
		return unavailable(reasonNoMesh)
	}
	if h.secondary {
		return &relay.Refusal{Code: relay.CodeDenied, Reason: "a secondary session cannot attach"}
	}
	text, err := q.text("stmt")
	if err != nil {
		return err
	}
	statement, err := base64.StdEncoding.DecodeString(text)
	if err != nil || base64.StdEncoding.EncodeToString(statement) != text {
		return &relay.Refusal{Code: relay.CodeMalformed, Reason: "not an attachment"}
	}
	if err := h.dialect.Mesh.Attach(h.key, statement); err != nil {
		return err
	}
	return h.done(q)
}

// linkedServers adds the relays that are linked, and has the client told of others
// that come.
func (s *session) linkedServers(n frame.NodeInfo) frame.NodeInfo {
	if s.dialect.Mesh == nil {
		return n
	}
	parts := s.parts()
	if parts.unwatch != nil {
		parts.unwatch()
	}
	var linked []frame.ServerInfo
	linked, parts.unwatch = s.dialect.Mesh.Servers(func(address string) {
		_ = s.replyNodeInfo(frame.NodeInfo{Subtype: frame.NodeInfoAddServer, Address: address})
	})
	n.Servers = append(n.Servers, linked...)
	return n
}

// Screens says whether a client has blocked the sender of what came from another
// relay (relay.Screener).
func (c *common) Screens(to, from relay.Address) bool {
	if len(to.Name) != len(crypto.PublicKey{}) || len(from.Name) != len(crypto.PublicKey{}) {
		return false
	}
	return c.blocks.has([32]byte([]byte(to.Name)), crypto.PublicKey([]byte(from.Name)))
}

// EntryID returns the ID under which the server stores a message.
func (*common) EntryID(e *inbox.Entry) inbox.ID { return brepstore.ChooseID(e) }

// MessageID returns the ID under which the server delivers a stored message.
func (*common) MessageID(e *inbox.Entry) inbox.ID { return brepstore.OriginalID(e) }
