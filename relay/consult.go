package relay

import (
	"context"
	"fmt"
	"net"
	"runtime/debug"
	"strings"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/transport"
)

// An identity is what the Policy is told about a connection.
type identity struct {
	id      uint64
	dialect string // the initial one
	opened  time.Time
	conn    interface {
		RemoteAddr() net.Addr
		Value(key any) any
	}
	principal atomic.Pointer[any]
	permit    atomic.Pointer[Permit] // nil until Server.Authenticate has admitted the peer
}

func (i *identity) info() ConnInfo {
	info := ConnInfo{ID: i.id, Dialect: i.dialect, Remote: i.conn.RemoteAddr(), Opened: i.opened, Value: i.conn.Value}
	info.Permit = i.permit.Load()
	if p := i.principal.Load(); p != nil {
		info.Principal = *p
	}
	return info
}

func (i *identity) sendInfo(m *Message) SendInfo {
	return SendInfo{Conn: i.info(), From: owned(m.From), To: owned(m.To), Size: len(m.Data)}
}

// owned returns a copy of a that a policy may keep. Dialects pass names that point into their read
// buffers.
func owned(a Address) Address { return Address{Realm: a.Realm, Name: strings.Clone(a.Name)} }

// hostContext returns a context with the values that the host has attached to c. It is never done.
func hostContext(c transport.Conn) context.Context {
	if ctx, ok := c.Value(transport.ContextKey).(context.Context); ok {
		return context.WithoutCancel(ctx)
	}
	return context.Background()
}

// consult calls a function of the Policy, which may be nil, and returns its refusal or nil. It logs failures. If the
// call is about a message, it repeats a failed one once, since the sender's next message would otherwise overtake it.
func consult[Info any](
	ctx context.Context, s *Server, dialect string, id hookID, hook func(context.Context, Info) error, info Info,
) *Refusal {
	if hook == nil {
		return nil
	}
	mayRepeat := id == hookSend || id == hookPublish
	for {
		r := callHook(ctx, s, dialect, hook, info)
		if !isHookFailure(r) {
			if ctx.Err() == nil {
				s.hookLogs[id].decided(s.log, id)
			}
			return r
		}
		s.hookLogs[id].failed(s.log, id, r, tokenIn(info))
		if !mayRepeat || r.Code != CodeInternal || r.Close != 0 {
			return r
		}
		mayRepeat = false
	}
}

// callHook calls hook once. It recovers panics, and stops waiting after Limits.HookTimeout or when ctx is done.
func callHook[Info any](
	ctx context.Context, s *Server, dialect string, hook func(context.Context, Info) error, info Info,
) *Refusal {
	deadline := time.Now().Add(s.limits.HookTimeout)
	hookCtx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	done := make(chan error, 1)
	go func(info Info) {
		defer func() {
			if v := recover(); v != nil {
				s.log.Error("policy panicked", "panic", v, "stack", string(debug.Stack()))
				done <- &Refusal{Code: CodeInternal, Close: transport.CloseInternal, Err: fmt.Errorf("policy panicked: %v", v)}
			}
		}()
		done <- hook(hookCtx, info)
	}(info)
	var answer error
	select {
	case answer = <-done:
	case <-hookCtx.Done():
	}
	// A hook that returns because it was interrupted has not decided, even if its answer came first.
	switch {
	case ctx.Err() != nil:
		return &Refusal{Code: CodeGoingAway, Err: ctx.Err()}
	case hookCtx.Err() != nil || !time.Now().Before(deadline):
		s.limited(dialect, "HookTimeout")
		return &Refusal{Code: CodeOverloaded, Reason: "the policy took too long", Err: context.DeadlineExceeded}
	case answer != nil:
		return AsRefusal(answer)
	}
	return nil
}

// ask is consult on behalf of a session, which ends if the refusal says so.
func ask[Info any](p *Port, id hookID, hook func(context.Context, Info) error, info Info) *Refusal {
	r := consultFor(p, id, hook, info)
	if r != nil && r.Close != 0 {
		p.End(r)
	}
	return r
}

// consultFor is consult on behalf of a connection. If that ends meanwhile, the policy has not decided,
// so the peer must not be told of a refusal: it would give up what it should send again.
func consultFor[Info any](p *Port, id hookID, hook func(context.Context, Info) error, info Info) *Refusal {
	r := consult(p.ctx, p.server, p.identity.dialect, id, hook, info)
	if r != nil && p.ctx.Err() != nil {
		p.muted.Store(true)
		return &Refusal{Code: CodeGoingAway, Err: errPeerGone}
	}
	return r
}

func (p *Port) askToJoin(id hookID, hook func(context.Context, JoinInfo) error, name Address) *Refusal {
	if hook == nil {
		return nil
	}
	return ask(p, id, hook, JoinInfo{Conn: p.Info(), From: p.Address(), Group: owned(name)})
}

func (p *Port) askToPublish(m *Message) *Refusal {
	if hook := p.server.Policy.Publish; hook != nil {
		return ask(p, hookPublish, hook, p.identity.sendInfo(m))
	}
	return nil
}

// refuse counts a message that the Policy has refused, and returns the outcome for its sender.
func (s *Server) refuse(r *Refusal) Outcome {
	o := s.ledger.Refuse(r.Code)
	o.Reason = r.Reason
	return o
}
