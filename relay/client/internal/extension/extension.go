// Package extension gives the packages that extend a client, such as channel and history, access to its
// internal parts without adding to its public API.
//
// client.Client and client.Group embed a [Holder], whose only method is unexported. They therefore satisfy
// the parameter of [PartsOf], and nothing new is visible outside relay/client. To share another part, add a
// field to [Parts]. [Opener], [LogHolder] and [MuxOptions] are embedded in the same way.
package extension

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/crypto"
	"github.com/sotto-relay/sotto/frame"
	"github.com/sotto-relay/sotto/internal/retry"
	"github.com/sotto-relay/sotto/internal/wire/roster"
	"github.com/sotto-relay/sotto/relay/client/internal/drain"
	"github.com/sotto-relay/sotto/relay/client/internal/endpoint"
	"github.com/sotto-relay/sotto/relay/client/internal/exchange"
	"github.com/sotto-relay/sotto/relay/client/internal/mode"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
)

// Parts holds what a client shares. The fields do not change once the client has been built.
type Parts struct {
	Mode        mode.Mode
	Identity    *crypto.Identity
	Endpoints   *endpoint.Table
	Connections *exchange.Table
	Rosters     Rosters
	Appends     *store.Appends // Appends is nil without a Store.
	Device      *store.Device  // Device is nil if the client has no Store and does not stand by.
	Work        *drain.Work
	Logger      *slog.Logger

	// Retry is the policy for temporary failures of the relay. RetryQueued replaces it for queued log entries.
	Retry, RetryQueued retry.Policy

	// IsOffline reports whether the client is running but not logged in.
	IsOffline func() bool

	// Request sends a REQUEST, and waits for its response.
	Request func(ctx context.Context, body []byte) (*frame.Response, error)

	// Ask sends raw data in a letter that is not written to the Store, and waits until the recipient has read the
	// letter. The caller has entered Work.Sends.
	Ask func(ctx context.Context, to crypto.PublicKey, data []byte, deadline time.Time) (mayHaveArrived bool, err error)

	// IsFailure reports whether the result of a letter's handler is an ordinary error, as opposed to nil or one of
	// the special results of Handle, such as ErrLater.
	IsFailure func(error) bool

	// Drop counts and reports something invalid that was discarded.
	Drop func(from crypto.PublicKey, why error)

	// Logs holds the client's open logs. Only package history uses it, and sets it once.
	Logs atomic.Value
}

// Rosters is what logs need of a client's groups. It is safe for concurrent use.
//
// Host and View fail with exchange.ErrUnsupported, exchange.ErrDisconnected, or an error for the user:
// the client is not a member, lacks the current key, or is connected to another relay than the roster's.
type Rosters interface {
	// IsHosted reports whether the client knows that a relay has the group's roster.
	IsHosted(owner crypto.PublicKey, id crypto.GroupID) bool

	// Ended returns a channel that is closed when the client's present membership ends, or nil if it has none.
	Ended(owner crypto.PublicKey, id crypto.GroupID) <-chan struct{}

	// Host makes sure that the relay has the group's roster. The owner submits it; a member asks the
	// owner to, and waits. A client that does not know the group fetches its roster and joins.
	Host(ctx context.Context, conn *exchange.Conn, owner crypto.PublicKey, id crypto.GroupID) error

	// Compare waits for a connection, and compares rosters with the relay.
	Compare(ctx context.Context, owner crypto.PublicKey, id crypto.GroupID) error

	// Moved compares rosters with the relay, and returns a *client.MovedError if that has a valid move of the group.
	Moved(ctx context.Context, conn *exchange.Conn, owner crypto.PublicKey, id crypto.GroupID) error

	// Stored returns the view that the client has without asking the relay, or nil.
	Stored(owner crypto.PublicKey, id crypto.GroupID) *View

	// View returns the current view of a hosted group. It first compares rosters with the relay,
	// unless that has been done on this connection and seen is nil or the id of the client's roster.
	View(ctx context.Context, conn *exchange.Conn, owner crypto.PublicKey, id crypto.GroupID, seen *[16]byte) (*View, error)
}

// A View is a group's members and log keys. It is not modified.
type View struct {
	Has     func(crypto.PublicKey) bool // reports whether a key is the owner or a member
	Admins  roster.Admins
	Removed []roster.Removal // Removed lists the removals that the client knows of.
	Keys    roster.LogKeys

	Current roster.EpochKey // Current is the key to write with.
	Err     error           // why the client must not write, or nil
}

// IsWriter reports whether a key is a member that may write to the group's logs.
func (v *View) IsWriter(k crypto.PublicKey) bool { return v.Has(k) && !v.Admins.IsReader(k) }

// A Holder holds the Parts of the client that embeds it. It must have no exported fields or methods,
// which would become those of the client.
type Holder struct{ parts *Parts }

// Hold returns a Holder of p.
func Hold(p *Parts) Holder { return Holder{p} }

func (h *Holder) get() *Parts { return h.parts }

// PartsOf returns the Parts of a *client.Client or a *client.Group.
func PartsOf(client interface{ get() *Parts }) *Parts { return client.get() }
