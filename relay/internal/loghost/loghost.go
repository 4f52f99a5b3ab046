// Package loghost is what the core offers to the part of the brep dialect that keeps logs (spec logs.md).
// It gives that part access to a relay.Port without adding to the Port's methods.
package loghost

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/inbox"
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
