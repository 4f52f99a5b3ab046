package relay

import (
	"cmp"
	"context"
	"iter"
	"net/netip"
	"time"

	"github.com/sotto-relay/sotto/internal/netconn"
)

// A SessionInfo is a snapshot of a session.
type SessionInfo struct {
	ConnInfo
	Address Address // zero until the session has claimed one
	Waiting int     // bytes in its outbox
	Subject string  // Subject is the Subject of the session's Permit.
	TokenID string  // likewise

	X25519Key [32]byte // X25519Key is a key that a json client has proven to hold, or zero.
}

// Sessions iterates over the current sessions in unspecified order. No lock is held while
// the loop body runs.
func (s *Server) Sessions() iter.Seq[SessionInfo] {
	return func(yield func(SessionInfo) bool) {
		for _, p := range s.conns.list() {
			if !yield(p.sessionInfo()) {
				return
			}
		}
	}
}

func (p *Port) sessionInfo() SessionInfo {
	permit := p.auth.current()
	info := SessionInfo{ConnInfo: p.Info(), Address: p.Address(), Waiting: p.queue.Status().Bytes, Subject: permit.Subject, TokenID: permit.TokenID}
	if key := p.x25519Key.Load(); key != nil {
		info.X25519Key = *key
	}
	return info
}

// A Match selects the sessions that match all of its non-zero fields. The zero Match selects
// none.
type Match struct {
	Address Address
	Conn    uint64 // ConnInfo.ID
	Source  netip.Prefix
}

func (m Match) fits(p *Port) bool {
	if m == (Match{}) {
		return false
	}
	if m.Address != (Address{}) && m.Address != p.Address() {
		return false
	}
	src := p.source
	if m.Source.IsValid() && p.conn.Value(netconn.ProxiedSource{}) != nil { // p.source stands for one port of the proxy
		src = Source(p.conn.RemoteAddr())
	}
	return (m.Conn == 0 || m.Conn == p.identity.id) && (!m.Source.IsValid() || src.IsValid() && m.Source.Overlaps(src))
}

// kickGrace is how long a session that is kicked may take for its last words.
const kickGrace = 50 * time.Millisecond

// Kick ends the selected sessions, for example to revoke access. It waits until their
// addresses are released and their connections closed, and returns their number. If why is
// nil, CodeDenied is used.
//
// In a cluster, the other nodes end their matching sessions shortly afterwards, unless who.Conn is
// set. Those are not counted.
func (s *Server) Kick(who Match, why *Refusal) int {
	why = cmp.Or(why, &Refusal{Code: CodeDenied})
	who.Address, who.Source = canonical(who.Address), unmapped(who.Source)
	if s.init(); who.Conn == 0 {
		s.backend.node.kickElsewhere(who, why)
	}
	return s.kickHere(who.fits, why)
}

// KickFunc is like [Server.Kick] for the sessions for which selected returns true. In a cluster, it
// affects only this node.
func (s *Server) KickFunc(selected func(SessionInfo) bool, why *Refusal) int {
	return s.kickHere(func(p *Port) bool { return selected(p.sessionInfo()) }, cmp.Or(why, &Refusal{Code: CodeDenied}))
}

func (s *Server) kickHere(selected func(*Port) bool, why *Refusal) int {
	var kicked []*Port
	ctx, cancel := context.WithTimeout(context.Background(), kickGrace)
	defer cancel()
	for _, p := range s.conns.list() {
		if selected(p) {
			kicked = append(kicked, p)
			go p.closeWithin(ctx, why)
		}
	}
	for _, p := range kicked {
		<-p.ended.Done()
	}
	return len(kicked)
}
