package relay

import (
	"context"
	"net"
	"time"
)

// A Policy authorizes the actions of sessions. A nil function allows the action, and an
// error refuses it. Errors should be of type [*Refusal]; the peer sees any other as
// CodeInternal. A Refusal with Close set also ends the session.
//
// CodeInternal means that the function could not decide, so clients try again for a while. Send and Publish are then
// called a second time at once. The server logs the error, at most twice a minute, and logs when the function works again.
//
// Each call runs on its own goroutine, possibly concurrently with others, and blocks only
// the session concerned. So a function that ignores its context cannot delay the end of its
// connection, and Send and Publish cost a goroutine for each message. A call that exceeds Limits.HookTimeout counts as a refusal with
// CodeOverloaded, and its result is ignored. A panic ends the session. The functions may keep
// their arguments. If the connection began as an HTTP request, the context has the values of that
// request's context, such as the user that middleware has authenticated.
type Policy struct {
	// Connect is called for each new connection, before anything is read from it, and for
	// each [Request] of a dialect without sessions, such as the mailbox.
	Connect func(context.Context, ConnInfo) error

	// Claim is called when a session claims an address, after the dialect's own
	// authentication, and again when it presents a new token (see [Port.Renew]).
	Claim func(context.Context, ClaimInfo) (Grant, error)

	// Send is called for each direct message, Publish for each message to a group or topic,
	// Join for each group joined, and Subscribe for each topic filter. In RealmLog, Join is
	// called for each read of a log or roster, and Publish for each change. In RealmFile, Join is
	// called for each part of a stored file that is read. Publish is called when an upload begins, with
	// a Size of zero if that is unknown, when it ends, and with a Size of zero for erasing. From is zero for
	// somebody without a session; see node.Config.PublicFileLinks.
	//
	// Send is also called, with a Size of zero, when a session starts watching whether To is online.
	//
	// Send is also called for messages from other relays. Conn then describes the link,
	// which is blocked during the call, and From is only the other relay's claim. A refusal
	// never closes the link.
	Send      func(context.Context, SendInfo) error
	Publish   func(context.Context, SendInfo) error
	Join      func(context.Context, JoinInfo) error
	Subscribe func(context.Context, JoinInfo) error

	// Match is called when a session looks for an opponent. JoinInfo.Group is the game.
	Match func(context.Context, JoinInfo) error

	// Push is called before each Web Push notification. The recipient of a push has no connection, so neither the
	// other functions nor [Server.Authenticate] are asked about it. Push should therefore refuse any recipient that
	// would no longer be allowed to log in. It need not check for bans. CodeDenied and CodeNotAuthenticated withhold
	// the push. After any other error, Push is called again later, up to three times. A server with Server.Push and
	// Authenticate refuses to serve unless this function is set.
	Push func(context.Context, PushInfo) error
}

// A PushInfo describes a notification that is about to be sent.
type PushInfo struct {
	To  Address
	Log Address // Log is the address of the entry's log, in RealmLog. It is zero for a letter.

	// Permit has the Subject, TokenID and Basis with which the subscriber's device has last logged in. It is nil if
	// that login was at a release that did not store them. The Basis of a guest is "sotto-guest-v1", and the server has
	// already checked that it is still admitted.
	Permit *Permit

	// WasPublic says that the server had no Authenticate at that login. The Permit is then empty.
	WasPublic bool
}

// A ConnInfo describes a connection.
type ConnInfo struct {
	ID      uint64 // unique in this Server
	Dialect string // name of the connection's initial dialect
	Remote  net.Addr
	Opened  time.Time

	// Value returns transport-specific information; see [transport.Conn].
	Value func(key any) any

	// Principal is that of the session's current [Grant], or nil.
	Principal any

	// Permit holds the terms on which the peer is currently admitted, and must not be modified. It is nil before
	// [Server.Authenticate] has admitted the peer, on a server without that hook, and for a link with another relay.
	Permit *Permit
}

// A ClaimInfo describes a session's request for an address.
type ClaimInfo struct {
	Conn    ConnInfo
	Address Address
	Weak    bool   // Weak has the same meaning as in Claim.
	Token   string // presented with the connection or in-band; may be empty
}

// A Grant holds the terms on which Policy.Claim allows a claim.
type Grant struct {
	// Expires is the time at which the session is closed with CodeNotAuthenticated, unless
	// it renews the grant first. The zero time means no expiry.
	Expires time.Time

	// Principal says who the session acts for, such as a user or a tenant. Later calls of the
	// Policy and Trace, and [Server.Sessions], have it as ConnInfo.Principal. It is shared between
	// goroutines, so it should not be modified.
	Principal any
}

// A SendInfo describes a message that is being sent or published.
type SendInfo struct {
	Conn     ConnInfo
	From, To Address // To is a group or a topic when it is published
	Size     int     // Size is the size of the message in wire form, in bytes.
}

// A JoinInfo describes a request to join a group or subscribe to a topic filter.
type JoinInfo struct {
	Conn  ConnInfo
	From  Address
	Group Address // For Subscribe, Group is the topic filter.
}
