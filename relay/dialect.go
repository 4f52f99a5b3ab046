package relay

import (
	"context"
	"errors"

	"github.com/sotto-relay/sotto/transport"
)

// A Dialect implements a wire protocol. It must be stateless and safe for concurrent use.
// Per-connection state belongs in its [Session].
type Dialect interface {
	// Name is the dialect's name in limits, logs and counters, such as "brep".
	Name() string

	// Limits returns the dialect's default limits, which Server.Limits can override.
	Limits() DialectLimits

	// NewSession creates the session for a new connection. It may call [Port.Reply]. An
	// error closes the connection.
	NewSession(*Port) (Session, error)

	// Render appends m to buf in the given form (see [Port.SetForm]). It runs under a
	// queue's lock, so it should only copy and patch bytes. If the form cannot represent m,
	// it returns [ErrUnfit]; a direct message then waits in the inbox for a suitable
	// session.
	Render(buf []byte, form uint8, m *Message) (transport.Kind, []byte, error)
}

// A Session is the dialect's side of one connection. The server calls its
// methods and the functions given to Port.After one at a time.
type Session interface {
	// Receive handles one message. It must not block or retain msg. An error closes the
	// connection, with the code of a [*Refusal] or else with CodeInternal. To report an
	// error and keep the connection, reply and return nil.
	Receive(ctx context.Context, k transport.Kind, msg []byte) error

	// Close is called once, as the last of these calls, with the reason for closing. It may
	// still reply, for example with an error frame, but delivery is not guaranteed.
	Close(err error)
}

// Metered is an optional interface for sessions that handle exceeded limits themselves.
// Excess is called instead of Receive for a message over the rate limit (r.Code is
// CodeRateLimited) or the size limit (CodeTooLarge; msg is nil). If it returns nil, the
// message is dropped and the connection stays open. Sessions without this method are closed.
type Metered interface {
	Excess(r *Refusal, msg []byte) error
}

// Throttled is an optional interface for sessions whose connection is read more slowly when
// it exceeds a rate. No message is dropped for that reason, and [Metered] then applies only
// to the size limit. Costly reports whether msg also counts against
// DialectLimits.PublicationRate. It may be called concurrently with Close and with functions
// passed to Port.After.
type Throttled interface {
	Costly(msg []byte) bool
}

// Paced is an optional interface for sessions whose peer reports whether it handles publications as
// fast as they arrive. Only such sessions, and subscriptions with a wildcard, are sent more than
// DialectLimits.PublicationRate of them by one publisher. KeepsUp may be called from any goroutine, and
// must not block or use the Port.
type Paced interface {
	KeepsUp() bool
}

// Answering is an optional interface for sessions. Answers reports whether msg is merely a
// response, such as an acknowledgement. For each message sent to the peer that requires a
// response, one response is exempt from the message rate limit.
type Answering interface {
	Answers(msg []byte) bool
}

// Settler is an optional interface for sessions. Settled receives the final outcome of a
// message that was [Pending]. It may be called from any goroutine, concurrently with
// Receive, and must not block.
type Settler interface {
	Settled(Receipt)
}

// Notified is an optional interface for sessions that receive asynchronous events. Notify
// may be called from any goroutine, concurrently with Receive. It must not block, and may
// use the Port only to reply.
type Notified interface {
	Notify(Notice)
}

// Observer is an optional interface for secondary sessions (see Claim.Secondary). Observes
// reports whether the session wants a copy of a message for its address, and may change the
// copy's Flags. Copies are neither stored nor acknowledged, and are dropped if the session is
// slow. Observes is called from any goroutine, under locks, and must not use the Port.
type Observer interface {
	Observes(m *Message) bool
}

// ErrUnfit is returned by Render for a message that a form cannot carry.
var ErrUnfit = errors.New("relay: message does not fit this session")
