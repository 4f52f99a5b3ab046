// Package groupdriver connects the state machines of package groups to a client. It verifies the letters and
// rosters that come in, stores each state, and then performs the effects: it signs, seals, sends and asks the
// application. Everything else reads immutable views from its [Table].
//
// An ended group keeps its view, but has a machine only while that has work. Beside the machines, the driver reseals key
// blocks to lasting cards, and keeps the identity's record of its groups.
//
// Packages grouptopics and grouplinks build on it. None of the three knows package client, which gives them its parts in
// groupparts.go.
package groupdriver

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay/client/internal/e2ee"
	"github.com/sotto-relay/sotto/relay/client/internal/exchange"
	"github.com/sotto-relay/sotto/relay/client/internal/groups"
	"github.com/sotto-relay/sotto/relay/client/internal/records"
	"github.com/sotto-relay/sotto/relay/client/internal/request"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
	"github.com/sotto-relay/sotto/relay/client/internal/subscription"
)

// A Config has what a Driver needs of its client. It must not be changed.
type Config struct {
	Life      Lifetime
	Client    Client
	Identity  *crypto.Identity
	Secondary bool
	HasStore  bool // what is stored outlasts the client
	Shared    bool // other devices of the identity are likely to be online
	Logger    *slog.Logger
	Now       func() time.Time
	Attempted <-chan struct{} // closed when the first login has succeeded or failed

	Stored        *store.Groups
	LastingCards  *store.LastingCards
	Moves         *store.Moves
	Keys          *e2ee.Keyring
	Sealer        *e2ee.Sealer
	Connections   *exchange.Table
	Requests      *request.Table
	Subscriptions *subscription.Set
	Records       *records.Table

	// Accepts is the application's Config.AcceptGroup, and may be nil.
	Accepts func(n Name, inviter crypto.PublicKey) bool

	// Barred is called when the client has lost the right to write to a group's logs, or starts without that right.
	// It is called before the loss becomes visible to other goroutines.
	Barred func(n Name)

	// Drop counts and reports a message that is discarded.
	Drop func(from crypto.PublicKey, why error)

	// IsTemporary reports whether an error, which may be nil, is a failure of the relay or the Store that may pass.
	IsTemporary func(error) bool

	// IsRefused reports whether an error, which may be nil, is the relay's refusal with a code.
	IsRefused func(error, frame.Code) bool
}

// A Lifetime is a context that lasts as long as the client.
type Lifetime interface {
	context.Context

	// Reason returns why the client has ended, or nil. It is set shortly before the context is done.
	Reason() error
}

// A Client sends letters, and makes the errors whose types package client declares. It is safe for concurrent use.
type Client interface {
	// Send queues a letter that is sealed to its recipient's card.
	Send(context.Context, Outgoing) error

	// SendToIdentity queues a letter that holds no key, and so needs no card. flush waits briefly until the relay has
	// the letter. If a letter with the same ID is already pending, no second letter is queued.
	SendToIdentity(context.Context, Outgoing) (flush func(), err error)

	// AwaitCard waits briefly for the relay to have the client's own card.
	AwaitCard(context.Context)

	// PrepareForKey is AwaitCard, and also replaces a card whose keys only another device has.
	PrepareForKey(context.Context)

	// InHandler reports whether one of the application's letters stays unacknowledged until the caller returns.
	// WithHandlers returns a context for which that holds while a count is positive.
	InHandler(context.Context) bool
	WithHandlers(context.Context, *atomic.Int32) context.Context

	// Refusal returns a *client.RefusedError.
	Refusal(code frame.Code, reason string) error

	// Moved returns a *client.MovedError.
	Moved(url string, relay crypto.PublicKey) error

	// NotTold is given the reason why a member of a hosted group gets no letter, or no frame in the key block. It reports
	// signs of tampering to the application.
	NotTold(member crypto.PublicKey, why error)
}

// Links is what a Driver needs to know of invitation links. Its methods may be called under the Driver's lock.
type Links interface {
	// HasRequests reports whether the client may have asked to join any group, and HasRequest whether it waits
	// to be added to one.
	HasRequests() bool
	HasRequest(Name) bool

	// RequestFor returns the group with an address, if the client has asked to join it.
	RequestFor(logs.Group) (Name, bool)

	// Departed performs that effect, for a group that now has the given admins.
	Departed(n Name, d groups.Departed, admins []crypto.PublicKey)
}

// An Outgoing is a letter to be sent.
type Outgoing struct {
	To       crypto.PublicKey
	Content  crypto.Content
	IDPrefix string // the rest of its ID is random
	Quiet    bool   // it causes no push

	// Expendable letters are not sent again if a relay without a durable inbox loses them. SendToIdentity ignores this.
	Expendable bool
}

// An Incoming is a letter that has been opened. Its receiver calls one of the functions.
type Incoming struct {
	crypto.Content
	From   crypto.PublicKey
	ID     [16]byte
	Time   time.Time
	Waited int64 // Waited is the time since which the letter has waited at the relay, in ms by the relay's clock, or zero.
	Sealed bool
	Kept   bool // the relay has it until it is acknowledged

	IsRetry bool // it has been received before on this connection; see Retry

	Acknowledge func()
	Discard     func() // acknowledges it without signing that it was read
	Skip        func() // leaves it at the relay until the next login

	Retry func() // may follow Skip, to have the letter received again after a pause
}
