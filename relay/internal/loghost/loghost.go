// Package loghost is what the core offers to the part of the brep dialect that keeps logs (spec logs.md).
// It gives that part access to a relay.Port without adding to the Port's methods.
package loghost

import (
	"context"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay/internal/sendq"
	"github.com/sotto-relay/sotto/relay/internal/tasks"
)

// Of returns the server and the connection of a *relay.Port. Package relay sets it.
var Of func(port any) (*Server, Conn)

// A Server holds the parts of a relay.Server that logs need. It does not change, except for the counters.
type Server struct {
	Context context.Context // ends after the tasks
	Inbox   inbox.Store     // nil if the server stores nothing
	State   inbox.State
	Tasks   *tasks.Group

	Clustered    bool // other nodes write to the Inbox too
	LimitSources bool // strangers are admitted

	// The limits of one log.
	Entries int
	Bytes   int64
	TTL     time.Duration

	Appended, Snapshots, Reads atomic.Int64 // see relay.LogStats
}

// A Conn is a connection. Unless a method says otherwise, it may be called from any goroutine.
type Conn interface {
	Context() context.Context // done when the connection begins to end
	Source() netip.Prefix
	Limited(limit string)

	// Permissions returns what the session's token allows.
	Permissions() (read, write bool)

	// These may be called only during Receive. The first two return the refusal of the policy, if any.
	// Wait stops reading from the peer until ready can be received from, and fails if the connection ends.
	AskToRead(log inbox.Address) error
	AskToWrite(log inbox.Address, size int) error
	Wait(ready <-chan struct{}) error
	Batch() uint32 // the same for frames that have arrived together

	// Answer is Port.Reply. If f is not nil, the write is left to it.
	Answer(frame []byte, f *sendq.Flusher)

	// One goroutine at a time may send large replies, by calling WaitForRoom before each SendPage.
	// WaitForRoom returns false if the connection ends.
	WaitForRoom() bool
	SendPage(frame []byte)

	// StoreFailed must be told of an unexpected error of the store before the peer is.
	StoreFailed(error)

	// Announce has the Keepers of all nodes woken for an address.
	Announce(inbox.Address)
}

// A Keeper is registered with Port.Shared, with relay.RealmLog as the key.
type Keeper interface {
	// Wake reports that the entries of an address have changed. It does not block.
	Wake(inbox.Address)

	// WakeAll is Wake for every address. It is called once a minute, and when a node has gone.
	WakeAll()
}

// A Meter is an inbox.Store that can be shared out between realms. The stores of this module are Meters.
// See inbox.Memory for the methods.
type Meter interface {
	RealmTotals(context.Context, inbox.Realm) (messages int, bytes int64, err error)
	Capacity() (messages int, bytes int64, overhead int)
}
