package relay

import (
	"time"

	"github.com/sotto-relay/sotto/relay/internal/delivery"
	"github.com/sotto-relay/sotto/transport"
)

// A Claim is a session's request to receive the messages for an address. See [Port.Claim].
type Claim struct {
	Address Address

	// Greeting, if not empty, is sent as a message of the given Kind before any message for
	// the address. It is typically the confirmation of a login.
	Greeting []byte
	Kind     transport.Kind

	// Latest ranks the claim by the current time. By default, a session's first claim ranks
	// by the time its connection was opened, so that a delayed handshake cannot take over
	// from a newer connection.
	Latest bool

	// Weak prevents the session from taking over from a session that is not weak. It is passed to
	// Server.Authenticate and Policy.Claim.
	Weak bool

	// Strength grades the credentials behind the claim, for dialects in which an address can come
	// to require better ones while it is in use. A claim is refused with ErrOutranked if the
	// session that has the address is stronger. A claim that succeeds, even a repeated one,
	// closes all weaker sessions that share the address, with CodeReplaced.
	Strength uint8

	// Acks declares that the session acknowledges messages with [Port.Acknowledge]. Messages
	// that are unacknowledged when it ends return to the inbox.
	Acks bool

	// InUse selects what happens if another session has the address. The default is
	// TakeOver.
	InUse InUse

	// Secondary makes the session one that sends from the address and gets the notices about it,
	// but leaves its messages to other sessions and the inbox (see [Observer]). It replaces no
	// session and is never replaced, and the address does not count as online because of it.
	// Acks, InUse, Strength and Confirm must not be set.
	Secondary bool

	// Announce, if not nil, returns a binary message that is written before a message of 64 KiB or
	// more, given the size of that and the rest of its batch. It lets a peer that sees only whole
	// messages tell a slow link from a dead one. It runs under locks and must not use the Port.
	Announce func(bytes int) []byte

	// Stamp, if not nil, appends to buf a binary message that is written before a direct message
	// that has waited for a second or more, given the time at which the server accepted that. Only
	// an announcement comes between the two. It runs under locks and must not use the Port.
	Stamp func(buf []byte, accepted time.Time) []byte

	// MessageBytes, if not zero, is the size of the largest direct message that the peer reads.
	// Larger ones stay in the inbox for another session, as with [ErrUnfit].
	MessageBytes int

	// Selects, if not nil, reports whether the peer wants a direct message. Others stay in the inbox
	// likewise. It runs under locks, and must neither use the Port nor keep the message.
	Selects func(*Message) bool

	// Token is passed to Policy.Claim. If empty, the session's current token is used,
	// initially the one presented with the connection.
	Token string

	// X25519Key, if not zero, is a key that the peer has proven to hold. It is passed to
	// Server.Authenticate.
	X25519Key [32]byte

	// Recheck, if not nil, is called after Policy.Claim has granted a new address, to repeat
	// checks that may have become outdated while the policy decided. An error refuses the claim.
	Recheck func() error

	// Confirm, if not nil, is called once the messages that were in the inbox at the time of
	// the claim have been queued for the peer, with their number. It is not called if the
	// session ends first. Its replies follow those messages, and precede all later ones that
	// are not ephemeral. It may run on any goroutine and under locks, so it must call nothing
	// but [Port.Reply].
	Confirm func(queued int)

	// Unproven has the effect of [Port.Unproven] with no credit. Confirm is then called
	// immediately, with the number of messages in the inbox.
	Unproven bool
}

// ErrInUse is wrapped in the [Refusal] of a claim that fails because of [Reject].
var ErrInUse = delivery.ErrInUse

// ErrOutranked is wrapped in the Refusal of a claim whose Strength is too low.
var ErrOutranked = delivery.ErrOutranked

// InUse selects how to handle a claim for an address that another session has.
type InUse uint8

const (
	TakeOver InUse = iota // the older session is closed with CodeReplaced
	Reject                // the newer one is refused with CodeDenied
	Share                 // all sessions get live messages; stored ones go to only one
)
