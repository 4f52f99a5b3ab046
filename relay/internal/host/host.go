// Package host is what the core offers to the other packages of the relay beyond its public API: the parts with
// which the brep dialect serves logs, stored files, pushes, records and standby sessions, and which packages node, admin and
// metrics configure and inspect. [Of] finds them from a relay.Port, and [OfServer] from a relay.Server.
//
// Both use a handle that those types embed, so the compiler checks their arguments. The core calls back through the value
// that a dialect registers with Port.Shared.
package host

import (
	"context"
	"iter"
	"log/slog"
	"net"
	"net/netip"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/budget"
	"github.com/sotto-relay/sotto/internal/expiry"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay/internal/filestore"
	"github.com/sotto-relay/sotto/relay/internal/guests"
	"github.com/sotto-relay/sotto/relay/internal/logspace"
	"github.com/sotto-relay/sotto/relay/internal/pool"
	"github.com/sotto-relay/sotto/relay/internal/push"
	"github.com/sotto-relay/sotto/relay/internal/recordstore"
	"github.com/sotto-relay/sotto/relay/internal/tasks"
	"github.com/sotto-relay/sotto/relay/msg"
)

// MinIdleLifetime is how long unused rosters and records are kept, or LogTTL if that is longer. A job without storage needs
// both to find its group, and may run only once a year.
const MinIdleLifetime = 372 * 24 * time.Hour

// A Server holds the parts of a relay.Server that it shares. It does not change once there are
// connections, except for the counters.
type Server struct {
	Context context.Context // ends after the tasks
	Inbox   inbox.Store     // nil if the server stores nothing
	State   inbox.State
	Tasks   *tasks.Group
	Log     *slog.Logger

	HasReceiver func(msg.Address) bool // see relay.Server.HasReceiver

	// Shared is relay.Port.Shared for a caller without a Port.
	Shared func(key any, create func() any) any

	// StoreFailed logs an error of the Inbox or the State, unless it is an ordinary refusal.
	StoreFailed func(error)

	// LogLimit reports hits of a limit to the log, but not to relay.Server.OnLimit. It may be called under locks.
	LogLimit func(dialect, limit string, times int64)

	// Reload has each node of the cluster call its Reloaders and check its sessions; see node.Node.Reload.
	Reload    func() error
	Reloaders atomic.Pointer[[]func() error]

	// Space returns what shares out the Inbox. A node that loses its cluster gets a new one, and a new Keeper.
	Space func() *logspace.Space

	// The parts of the transit budget for entries that are being read from the Inbox, and for pages that
	// wait for their connections. They leave a quarter to files and other traffic.
	Loads, Pages *budget.Pool

	Files *Files          // nil if the server stores no files
	Push  *push.Scheduler // nil if it sends no pushes

	Pools   *pool.Table // only for a server with an Inbox
	Records *recordstore.Table
	Guests  *Guests // nil if it admits none

	// Appending is called before an entry that is not quiet is stored. Unless its result is nil, that must
	// be called afterwards, so that absent members are told. Neither blocks. The entry of a device log is for the
	// author's other devices.
	Appending func(log, author [32]byte, id [16]byte, isDeviceLog bool) (stored func(seq uint64, members iter.Seq[[32]byte]))

	// IsCleartext, if not nil, makes the server refuse the direct messages of peers for which it returns true,
	// whatever their dialect allows. A node with SealedOnly sets it before the first connection.
	IsCleartext func(*msg.Message) bool

	Clustered    bool // other nodes write to the Inbox too
	HasMesh      bool // relay.Server.Mesh is set
	LimitSources bool // strangers are admitted

	// Filling returns the resources that are nearly full.
	Filling func(context.Context) []logs.Resource

	SealedTTL time.Duration // the lifetime of sealed letters; if zero, the same as for other letters

	// The limits of one log.
	Entries int
	Bytes   int64
	TTL     time.Duration

	Appended, Snapshots, Reads atomic.Int64 // see relay.LogStats
	Deletions                  atomic.Int64 // DELETE frames whose notices were stored

	// These count the refused writes to logs, by cause: all room for logs was taken, a source's share of it was
	// taken, or the store itself was full.
	RoomFull, ShareFull, StoreFull atomic.Int64
}

// DoubtsClock reports whether the clock may be wrong. Whatever erases stored data for its age must ask it first.
func (s *Server) DoubtsClock() bool {
	state, ok := s.State.(expiry.Doubter)
	return ok && state.DoubtsClock() || expiry.InDoubt(s.Inbox)
}

// Files holds what the sessions need to serve stored files.
type Files struct {
	*filestore.Keeper

	// The parts of the transit budget for segments that are being received or stored, for replies that are being
	// loaded or wait for their connections, and for the requests themselves. Logs do not use these, so a slow blob store cannot delay them.
	Uploads, SlowUploads, Downloads, Requests *budget.Pool

	// ReadAhead is for segments that nobody has asked for yet. It is used only while HasSpareMemory returns true.
	ReadAhead      *budget.Pool
	HasSpareMemory func() bool

	Outsiders *Outsiders
}

// Outsiders holds what is needed to serve files without a session.
type Outsiders struct {
	// Served says that the node has a route for them. It is set before the first connection.
	Served bool

	AreLockedOut bool // not everybody can log in

	SourceRate, TotalRate float64 // in bytes per second; unlimited if not positive
	WriteTimeout          time.Duration
	Memory                *budget.Pool // not shared with sessions

	// These return a *msg.Refusal or nil. CheckSource applies the bans and blocks.
	CheckSource func(netip.Prefix) error
	AskPolicy   func(context.Context, Outsider) error

	Limited func(limit string)
}

// An Outsider is a request for a file from somebody who has no session.
type Outsider struct {
	Remote net.Addr
	Value  func(key any) any // see relay.ConnInfo
	File   [16]byte
	Erases bool
}

// Guests holds the passes and guests of a private relay.
type Guests struct {
	*guests.Table

	// Sponsor returns the subject of a guest's sponsor. The error is guests.ErrEnded if that is no longer admitted.
	Sponsor func(context.Context, guests.Entry) (subject string, err error)

	// SponsorOf returns the relay.Permit.Sponsor that a key would get by logging in with a token, which may be empty.
	SponsorOf func(ctx context.Context, key guests.Key, token string) (string, error)
}

// A Keeper is registered with Port.Shared, with relay.RealmLog as the key.
type Keeper interface {
	// Wake reports that the entries of an address have changed. It does not block.
	Wake(inbox.Address)

	// WakeAll has the readers of every address look for changes. It is called once a minute.
	WakeAll()

	// AnnouncementsLost reports that a node has gone, which may not have announced all its changes. It does
	// not block.
	AnnouncementsLost()

	// MayRead reports whether a key is on the roster of a log's group.
	MayRead(ctx context.Context, log, key [32]byte) (bool, error)
}
