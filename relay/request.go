package relay

import (
	"context"
	"net"
	"time"

	"github.com/sotto-relay/sotto/transport"
)

// A Request is one call of a peer in a dialect without sessions, such as the HTTP mailbox. It is
// subject to the same Policy as a session, except for Policy.Claim.
type Request struct {
	server   *Server
	dialect  Dialect
	identity identity
	arrived  bool
}

// BeginRequest asks Policy.Connect about a request from remote. value supplies [ConnInfo.Value], and
// the policy gets the values of ctx. The error is a [*Refusal]. A Request need not be ended.
func (s *Server) BeginRequest(ctx context.Context, d Dialect, remote net.Addr, value func(key any) any) (*Request, error) {
	s.init()
	if s.mistake != nil {
		return nil, unavailable(s.mistake)
	}
	r := &Request{server: s, dialect: d, identity: identity{
		id: s.conns.sequence.Add(1), dialect: d.Name(), opened: time.Now(), conn: requestPeer{remote, value},
	}}
	if refusal := consult(ctx, s, d.Name(), hookConnect, s.Policy.Connect, r.identity.info()); refusal != nil {
		return nil, refusal
	}
	return r, nil
}

// Authenticate checks the request's token, and the address that the dialect has verified, against
// [Server.Authenticate] and the bans. The address is zero for an anonymous request. A request that waits
// should call it again whenever it wakes up. The error is a [*Refusal].
func (r *Request) Authenticate(ctx context.Context, a Address) error {
	s, c := r.server, Credentials{Conn: r.identity.info(), Address: a}
	if refusal := s.bans.check(c); refusal != nil {
		return refusal
	}
	if s.Authenticate != nil {
		c.Token, _ = r.identity.conn.Value(transport.TokenKey).(string)
		permit, refusal := s.authenticate(s.Authenticate, c, func(hook func(context.Context, Credentials) error, c Credentials) *Refusal {
			return consult(ctx, s, r.identity.dialect, hookAuthenticate, hook, c)
		})
		if refusal != nil {
			return refusal
		}
		r.identity.permit.Store(permit)
	}
	if !r.arrived && a != (Address{}) {
		r.arrived = true
		s.waker.Arrived(a)
	}
	return nil
}

// Send is like [Server.Deliver], but checks the request's Permit and asks Policy.Send first. The dialect must have
// authenticated m.From.
func (r *Request) Send(ctx context.Context, m *Message) (Outcome, error) {
	s := r.server
	if !r.identity.maySendTo(canonical(m.To)) {
		return s.refuse(errRecipientDenied), nil
	}
	if s.refusesCleartext(m) {
		return s.refuse(errCleartext), nil
	}
	if hook := s.Policy.Send; hook != nil {
		refusal := consult(ctx, s, r.identity.dialect, hookSend, hook, r.identity.sendInfo(m))
		if err := ctx.Err(); err != nil {
			return Outcome{Status: Pending}, err
		}
		if refusal != nil {
			return s.refuse(refusal), nil
		}
	}
	return s.deliver(ctx, r.dialect, m, Source(r.identity.conn.RemoteAddr()))
}

type requestPeer struct {
	remote net.Addr
	value  func(key any) any
}

func (p requestPeer) RemoteAddr() net.Addr { return p.remote }
func (p requestPeer) Value(key any) any    { return p.value(key) }
