package relay

import (
	"context"
	"fmt"
	"net"
	"runtime/debug"
	"time"

	"github.com/sotto-relay/sotto/transport"
)

// A Policy authorizes the actions of sessions. A nil function allows the action, and an
// error refuses it. Errors should be of type [*Refusal]; the peer sees any other as
// CodeInternal. A Refusal with Close set also ends the session.
//
// Each call runs on its own goroutine, possibly concurrently with others, and blocks only
// the session concerned. A call that exceeds Limits.HookTimeout counts as a refusal with
// CodeOverloaded, and its result is ignored. A panic ends the session.
type Policy struct {
	// Connect is called for each new connection, before anything is read from it.
	Connect func(context.Context, ConnInfo) error

	// Claim is called when a session claims an address, after the dialect's own
	// authentication, and again when it presents a new token (see [Port.Renew]).
	Claim func(context.Context, ClaimInfo) (Grant, error)

	// Send is called for each direct message, Publish for each message to a group or topic,
	// Join for each group joined, and Subscribe for each topic filter. They must copy any
	// part of their arguments that they retain.
	//
	// Send is also called for messages from other relays. Conn then describes the link,
	// which is blocked during the call, and From is only the other relay's claim. A refusal
	// never closes the link.
	Send      func(context.Context, SendInfo) error
	Publish   func(context.Context, SendInfo) error
	Join      func(context.Context, JoinInfo) error
	Subscribe func(context.Context, JoinInfo) error
}

// A ConnInfo describes a connection.
type ConnInfo struct {
	ID      uint64 // unique in this Server
	Dialect string // name of the connection's initial dialect
	Remote  net.Addr
	Opened  time.Time

	// Value returns transport-specific information; see [transport.Conn].
	Value func(key any) any
}

// A ClaimInfo describes a session's request for an address.
type ClaimInfo struct {
	Conn    ConnInfo
	Address Address
	Weak    bool   // as in Claim
	Token   string // presented with the connection or in-band; may be empty
}

// A Grant holds the terms on which Policy.Claim allows a claim.
type Grant struct {
	// Expires is the time at which the session is closed with CodeNotAuthenticated, unless
	// it renews the grant first. The zero time means no expiry.
	Expires time.Time
}

// A SendInfo describes a message that is being sent or published.
type SendInfo struct {
	Conn     ConnInfo
	From, To Address // To is a group or a topic when it is published
	Size     int     // of the message in wire form, in bytes
}

// A JoinInfo describes a request to join a group or subscribe to a topic filter.
type JoinInfo struct {
	Conn  ConnInfo
	From  Address
	Group Address // for Subscribe: the filter
}

// Info describes the connection.
func (p *Port) Info() ConnInfo {
	return ConnInfo{
		ID: p.id, Dialect: p.began.dialect.Name(), Remote: p.conn.RemoteAddr(),
		Opened: p.opened, Value: p.conn.Value,
	}
}

// ask is consult, and ends the session if the answer says so.
func (p *Port) ask(hook func(context.Context) error) error {
	err := p.consult(hook)
	if r := AsRefusal(err); err != nil && r.Close != 0 {
		p.fail(r)
	}
	return err
}

// consult runs a policy function and recovers its panics. It stops waiting after
// HookTimeout, or when the connection ends.
func (p *Port) consult(hook func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(p.ctx, p.s.limits.HookTimeout)
	defer cancel()
	done := make(chan error, 1)
	go func() {
		defer func() {
			if v := recover(); v != nil {
				p.s.log.Error("policy panicked", "panic", v, "stack", string(debug.Stack()))
				done <- &Refusal{Code: CodeInternal, Close: transport.CloseInternal, Err: fmt.Errorf("policy panicked: %v", v)}
			}
		}()
		done <- hook(ctx)
	}()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		if p.ctx.Err() != nil {
			return errPeerGone
		}
		p.Limited("HookTimeout")
		return &Refusal{Code: CodeOverloaded, Reason: "the policy took too long", Err: ctx.Err()}
	}
}

// askClaim asks whether the session may have, or keep, an address.
func (p *Port) askClaim(a Address) (g Grant, err error) {
	if p.s.Policy.Claim == nil {
		return Grant{}, nil
	}
	var granted Grant
	info := ClaimInfo{Conn: p.Info(), Address: a, Weak: p.weak, Token: p.token}
	err = p.ask(func(ctx context.Context) (err error) {
		granted, err = p.s.Policy.Claim(ctx, info) // not read when ask has given up
		return err
	})
	if err != nil {
		return Grant{}, AsRefusal(err)
	}
	return granted, nil
}

// hold replaces the session's expiry timer with that of g.
func (p *Port) hold(g Grant) {
	if p.expiry != nil {
		p.expiry()
		p.expiry = nil
	}
	if !g.Expires.IsZero() {
		p.expiry = p.After(time.Until(g.Expires), func() {
			p.fail(&Refusal{Code: CodeNotAuthenticated, Close: transport.CloseTryLater, Reason: "the authorization has expired"})
		})
	}
}

// Renew passes a new token to Policy.Claim and replaces the session's grant. If the policy
// refuses, the error is a [*Refusal] and the old token and grant remain. If the session has
// no address yet, the token is only saved for Claim.
func (p *Port) Renew(token string) error {
	old := p.token
	p.token = token
	if p.seat == nil {
		return nil // Claim will ask
	}
	grant, err := p.askClaim(p.seat.addr)
	if err != nil {
		p.token = old
		return err
	}
	p.hold(grant)
	return nil
}

// askSend asks a function of the policy about m. A refusal that ends the session
// does so here.
func (p *Port) askSend(hook func(context.Context, SendInfo) error, m *Message) *Refusal {
	return p.askAbout(m, hook, p.ask)
}

// askArrived asks the policy about a message that another relay has brought.
func (p *Port) askArrived(m *Message) *Refusal {
	if p.s.Policy.Send == nil {
		return nil
	}
	return p.askAbout(m, p.s.Policy.Send, p.consult)
}

func (p *Port) askAbout(m *Message, hook func(context.Context, SendInfo) error, ask func(func(context.Context) error) error) *Refusal {
	info := SendInfo{Conn: p.Info(), From: m.From, To: m.To, Size: len(m.Data)}
	err := ask(func(ctx context.Context) error { return hook(ctx, info) })
	if err == nil {
		return nil
	}
	return AsRefusal(err)
}

// presented returns the token that came with the connection.
func presented(c transport.Conn) string {
	token, _ := c.Value(transport.TokenKey).(string)
	return token
}
