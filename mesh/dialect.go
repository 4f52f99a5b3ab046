package mesh

import (
	"errors"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/handshake"
	"github.com/sotto-relay/sotto/internal/brepstore"
	"github.com/sotto-relay/sotto/mesh/internal/cards"
	"github.com/sotto-relay/sotto/mesh/internal/linkframe"
	"github.com/sotto-relay/sotto/mesh/internal/locate"
	"github.com/sotto-relay/sotto/mesh/internal/peering"
	"github.com/sotto-relay/sotto/relay"
)

// This file has the methods that the brep dialect calls.

// CheckDialect logs an error, once, if the given settings of a brep.Dialect contradict the Config.
// The dialect calls it for each connection.
func (m *Mesh) CheckDialect(identity crypto.PublicKey, advertise string, sealedOnly bool) {
	var setting string
	switch {
	case identity != m.self:
		setting = "Identity"
	case sealedOnly != m.cfg.SealedOnly:
		setting = "SealedOnly"
	case advertise != "" && m.cfg.Advertise != "" && advertise != m.cfg.Advertise:
		setting = "Advertise"
	default:
		return
	}
	m.logMismatch.Do(func() {
		m.cfg.Logger.Error("mesh: brep.Dialect and mesh.Config disagree; give both the same value, or use package relay/node", "setting", setting)
	})
}

// Admits reports whether a link with the given relay would be accepted now: the Mesh is
// running, and the key is admitted, not banned, and not the relay's own.
func (m *Mesh) Admits(key crypto.PublicKey) (admitted bool) {
	m.ifRunning(func(p *parts, now time.Time) { admitted = p.net.Admits(key, now) })
	return admitted
}

// Accept turns an incoming connection into a link, once the other relay has completed the
// handshake. It must be called by the session of p, which it replaces (see
// [relay.Port.Become]). If the relay is not admitted, the error is a [*relay.Refusal] with
// CodeDenied.
func (m *Mesh) Accept(p *relay.Port, peer handshake.Peer) error {
	err := peering.NotAdmitted()
	m.ifRunning(func(parts *parts, _ time.Time) { err = parts.net.Accept(p, peer) })
	return err
}

// Attach verifies a client's attachment to this relay (136 bytes, see [crypto.Attach]) and
// announces it to the client's owners. It does nothing if the client has disconnected, or if
// the attachment extends the previous one by less than a minute.
//
// The error is a [*relay.Refusal] with CodeMalformed, CodeBadSignature, CodeExpired (also if
// valid for more than 70 minutes), CodeDenied (wrong client or relay), CodeOverloaded
// (before Run) or CodeNotFound (after Stop).
func (m *Mesh) Attach(client crypto.PublicKey, statement []byte) error {
	if len(statement) != len(linkframe.Attachment{}) {
		return &relay.Refusal{Code: relay.CodeMalformed, Reason: "not an attachment"}
	}
	now := time.Now()
	a, err := locate.Verify((*linkframe.Attachment)(statement), now)
	switch {
	case errors.Is(err, locate.ErrValidity):
		return &relay.Refusal{Code: relay.CodeExpired, Reason: "attachment is outside its validity period; check the system clock"}
	case errors.Is(err, crypto.ErrMalformed):
		return &relay.Refusal{Code: relay.CodeMalformed, Reason: "not an attachment"}
	case err != nil:
		return &relay.Refusal{Code: relay.CodeBadSignature, Reason: "attachment is not signed"}
	case a.Client != client || a.Relay != m.self:
		return &relay.Refusal{Code: relay.CodeDenied, Reason: "attachment of another client or to another relay"}
	}
	m.exec.Lock()
	defer m.exec.Unlock()
	switch {
	case m.exec.Stopped():
		return &relay.Refusal{Code: relay.CodeNotFound, Reason: "no mesh here"}
	case m.parts == nil: // clients that return to a starting relay try again
		return &relay.Refusal{Code: relay.CodeOverloaded, Reason: "the mesh is not up yet"}
	case m.parts.server.HasReceiver(locate.AddressOf(client)):
		m.parts.handoff.Lender.Forget(client) // what it has skipped stays here too
		m.parts.locate.Presence.Attach(a, now)
	}
	return nil
}

// Servers returns up to 64 linked relays whose addresses are known. Until cancel is called,
// it also calls added with the address announced on each new link; calls that are already
// queued may follow cancel. added may run on any goroutine and must not block.
func (m *Mesh) Servers(added func(address string)) (servers []frame.ServerInfo, cancel func()) {
	m.exec.Lock()
	defer m.exec.Unlock()
	if m.parts != nil {
		servers = m.parts.net.Gossip.Linked()
	}
	m.watchers[&added] = struct{}{}
	return servers, func() {
		m.exec.Lock()
		defer m.exec.Unlock()
		delete(m.watchers, &added)
	}
}

// Suggest queues a relay address, suggested by a client, for dialling. It has an effect only
// if Config.Admission is [Open]. Each client may suggest four addresses per hour, and each
// address is tried once per hour. Invalid and known addresses are ignored.
func (m *Mesh) Suggest(client crypto.PublicKey, address string) {
	if _, open := m.cfg.Admission.(Open); open {
		m.ifRunning(func(p *parts, now time.Time) { p.net.Hint(client, address, now) })
	}
}

// Find looks up the relay where a client is connected, using the location cache. tell is called
// once, with that relay's key, or with nil if the client was not found, the lookup rate is
// exceeded or the Mesh is not running. tell may run on any goroutine, even before Find returns,
// and must not block.
func (m *Mesh) Find(client crypto.PublicKey, tell func(relay *crypto.PublicKey)) {
	if !m.ifRunning(func(p *parts, now time.Time) { p.handoff.Router.Find(client, tell, now) }) {
		tell(nil)
	}
}

// FindCard asks other relays for a client's card, and calls done with the newest card among their
// answers and local. done may run on any goroutine, even before FindCard returns, and must not block.
// FindCard is for the brep dialect.
func (m *Mesh) FindCard(client crypto.PublicKey, local brepstore.CardRecord, done func(brepstore.CardRecord)) {
	v := cards.Verify(client, m.self, local)
	if !m.ifRunning(func(p *parts, now time.Time) { p.cards.Find(v, done, now) }) {
		done(v.CardRecord)
	}
}

// ShareCard gives a client's owners a copy of its card, or withdraws the copy if local has none.
// It calls done like FindCard, with the newest card that they know. It is for the brep dialect.
func (m *Mesh) ShareCard(client crypto.PublicKey, local brepstore.CardRecord, done func(brepstore.CardRecord)) {
	v := cards.Verify(client, m.self, local)
	if !m.ifRunning(func(p *parts, now time.Time) { p.cards.Share(v, local.Card == nil, done, now) }) {
		done(v.CardRecord)
	}
}
