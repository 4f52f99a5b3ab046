package relay

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/blob"
	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/budget"
	"github.com/sotto-relay/sotto/internal/memlimit"
	"github.com/sotto-relay/sotto/internal/ratelimit/fairshare"
	"github.com/sotto-relay/sotto/relay/internal/admit"
	"github.com/sotto-relay/sotto/relay/internal/clustered"
	"github.com/sotto-relay/sotto/relay/internal/delivery"
	"github.com/sotto-relay/sotto/relay/internal/endpoint"
	"github.com/sotto-relay/sotto/relay/internal/fanout"
	"github.com/sotto-relay/sotto/relay/internal/host"
	"github.com/sotto-relay/sotto/relay/internal/ledger"
	"github.com/sotto-relay/sotto/relay/internal/tasks"
	"github.com/sotto-relay/sotto/relay/internal/wake"
)

// State is a key-value store for data other than messages that must survive a restart.
type State = inbox.State

// ErrServerClosed is returned after Shutdown or Close, and by Serve and ServeConn also after
// Drain.
var ErrServerClosed = errors.New("relay: server closed")

// A Server relays messages between the connections it is given. The zero value
// works: it relays between live connections and stores nothing. Fields are set
// before the first use and not changed afterwards. All methods may be called
// concurrently. Where they take the address of a key, its name may also be in hex; see
// also [KeyAddress].
type Server struct {
	// Inbox stores messages for offline recipients. If nil, such messages are refused. The
	// server does not close it.
	Inbox inbox.Store

	// State stores bans, cards, records, guests, push subscriptions and the retained values of topics. If nil, a
	// bounded in-memory store is used. If the Inbox or the Files are durable, State is required, because their data
	// would outlast an in-memory State. Without it, the server refuses to serve; see [Server.Ready].
	State State

	// Files holds the contents of stored files (docs/spec/files.md), whose records are in the State. If nil,
	// they are refused. It should be durable if and only if the State is, and all nodes of a Cluster need the same.
	Files blob.Store

	// Limits bounds the resources that connections can use. The zero value has safe
	// defaults.
	Limits Limits

	// Mesh forwards messages to recipients at other relays. If nil, all recipients without a
	// local session count as offline.
	Mesh Forwarder

	// Cluster, if not nil, makes the server one of several nodes that act as one relay. Inbox and
	// State are then replaced with those of the Cluster, and Mesh must be nil. The server does not
	// close it. See [Server.Ready], and docs/scaling.md for what remains per node.
	Cluster cluster.Cluster

	// Authenticate, if not nil, makes the relay private. It is called before Policy.Claim, when a token is
	// renewed, when a session becomes ready without an address, and for each [Request]. It is not called
	// for links with other relays, which the Mesh admits. It is called like the functions of the Policy,
	// and repeatedly with the same credentials; see [Server.Reauthenticate].
	Authenticate func(context.Context, Credentials) (Permit, error)

	// AuthenticateSponsor, if not nil, lets a private relay admit guests: keys that Authenticate refuses, but that one of its
	// users has invited by a link (docs/spec/guests.md). It is called like Authenticate, with the [Permit.Sponsor] of that user,
	// and must refuse one who would no longer be admitted. Otherwise the guest gets the terms of the result, but cannot invite.
	// Guests are kept in the State, and can use only brep with handshake v2. The Policy applies to them as to others.
	AuthenticateSponsor func(ctx context.Context, sponsor string) (Permit, error)

	// Policy decides what sessions may do. The zero value allows everything.
	Policy Policy

	// Wake, if not nil, is called shortly after mail has been stored for a recipient who is not connected,
	// for example to send a push notification. Once it has succeeded, it is not called again for that
	// address before its next login. After an error, mail that arrives a minute later causes another call.
	// Up to 32 calls run concurrently, and delivery never waits for them. Wake must return when its context
	// is done. See docs/spec/wake.md.
	Wake func(context.Context, Address) error

	// WakeForEntries has Wake called for the absent members of a group too, when one of its logs has a new entry.
	WakeForEntries bool

	// Push, if not nil, lets the clients of brep subscribe to Web Push notifications. It needs an Inbox. If Authenticate
	// is set, it also needs Policy.Push. All nodes of a Cluster need the same Push configuration. See package webpush.
	Push Pusher

	// Trace, if not nil, receives connection and load events.
	Trace *Trace

	// OnLimit, if not nil, is called each time a limit refuses, drops or delays something. limit
	// is the name of a field of DialectLimits, Limits or the dialect, such as "MessageRate", or
	// a comma-separated list of the possible causes. "Inbox" stands for the capacity of the
	// store, "Load" for overload, "SecondarySessions" for the fixed limit on those of one
	// address, "LogSpace" and "LogSourceSpace" for the room that all logs and those of one source
	// may take, "LogReads" for the fixed limit on a session's reads, and "LogReadMemory" and
	// "LogSourceReads" for the memory that all reads and those of one source may take.
	// "FileSourceSpace" stands for one source's share of the room for stored files.
	// dialect may be empty if the limit is server-wide.
	//
	// It may be called concurrently and under locks, so it must return quickly and must not call
	// the Server.
	OnLimit func(dialect, limit string)

	// DescribeLimit, if not nil, words the log's entries about a limit, for a program that has its own names for the
	// settings. It is called like OnLimit. A limit is logged when it is first hit, and again after a minute or two without hits.
	DescribeLimit func(dialect, limit string) (name, remedy string)

	// Logger receives events of interest to operators, never application data. If nil,
	// [slog.Default] is used.
	Logger *slog.Logger

	initOnce, startOnce, recheckOnce, warnNotDurable, warnNoSession, warnNoChannel sync.Once

	// Set by init and constant afterwards.
	log     *slog.Logger
	limits  Limits          // limits has the defaults filled in.
	ctx     context.Context // ctx is used for calls to the stores. It ends after Shutdown.
	cancel  context.CancelFunc
	transit *budget.Budget // see Limits.TransitBytes
	tasks   *tasks.Group   // what Shutdown waits for
	backend backend        // backend is the implementation for a single server or the one for a cluster.
	mistake error          // if not nil, the server refuses to serve

	// The parts. Each has its own locks.
	conns     registry
	admission *admit.Controller
	rates     admit.RateCache
	load      admit.LoadMonitor
	stalls    admit.StallWatch[*Port]
	router    *delivery.Router
	endpoints endpoint.Table[*Port]
	groups    *fanout.Groups
	topics    *fanout.Topics
	games     fanout.Games
	watches   fanout.Watches
	ledger    ledger.Ledger
	counters  counters
	hookLogs  [len(hookNames)]hookLog
	quotas    realmQuotas
	shared    sync.Map        // see Port.Shared
	node      *clustered.Node // nil without a Cluster
	waker     *wake.Waker     // nil without Wake
	bans      bans
	lasting   extension
	reloader  *reloader
	guests    *guestDoor  // nil without AuthenticateSponsor
	host      host.Server // what other packages of the relay may use

	serverHandle // leads to host
}

// init builds the parts. It starts nothing, except that it joins the Cluster and extends the lifetimes of the data
// that earlier releases stored.
func (s *Server) init() { s.initOnce.Do(s.build) }

func (s *Server) build() {
	if s.log = s.Logger; s.log == nil {
		s.log = slog.Default()
	}
	s.host.LogLimit = newLimitLog(s).add
	limited := func(limit string) { s.limited("", limit) }
	s.limits = s.Limits.fitMemory().WithDefaults()
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.transit = budget.New(s.limits.TransitBytes, func() { limited("TransitBytes") })
	s.tasks = tasks.NewGroup()
	s.admission = admit.NewController(s.limits.Unready)
	s.load.MemoryLimit, s.load.Changed = memlimit.Limit(), s.tierChanged
	s.watches.Hides = s.screens
	s.groups = fanout.NewGroups(fanout.GroupsConfig{Tasks: s.tasks, Aliases: s.limits.Aliases, Limited: limited})
	topics := fanout.TopicsConfig{
		Context: s.ctx, State: s.State, Tasks: s.tasks, Log: s.log, Limited: limited, Failed: s.counters.ignore,
		RetainedValues: s.limits.RetainedValues, RetainedBytes: s.limits.RetainedBytes, FlushBytes: s.limits.FlushBytes,
		Resending: RealmBrep,
	}
	newBackend := localBackend
	var marks wake.Marks = new(wake.LocalMarks)
	var broadcast func(Address, Notice)
	switch {
	case s.Cluster != nil:
		s.node = new(clustered.Node)
		newBackend, marks, broadcast = clusterBackend, s.node.WakeMarks(), (*clusterEvents)(s).broadcast
		s.Inbox, s.State = s.Cluster.Inbox(), s.node.State()
		topics.State, topics.Shared = nil, true
	case s.State == nil: // the topics do without, since they need no second copy in memory
		s.checkMissingState()
		s.State = defaultState{inbox.NewMemoryState(&inbox.MemoryOptions{MaxBytes: s.limits.StateBytes}), limited}
	}
	s.chooseLifetimes()
	s.topics = fanout.NewTopics(topics)
	s.waker = s.newWaker(marks)
	s.host.StoreFailed = newStoreLog(s.log, s.tasks).failed
	s.router = delivery.New(delivery.Config{
		Context: s.ctx, Inbox: s.Inbox, State: s.State, Remote: s.remote, Extension: s.extension,
		Ledger: &s.ledger, Budget: s.transit, Tasks: s.tasks, Log: s.log, Broadcast: broadcast, LogRealm: RealmLog,
		Unattended: func(a Address, sender delivery.Sender) { s.waker.Stored(a, fairshare.SourceOf(sender)) },
		Storing:    s.pushWhenStored, StoreFailed: s.host.StoreFailed,
		Member: s.poolMember(), WindowMessages: s.limits.WindowMessages, WindowBytes: s.limits.WindowBytes,
		FlushBytes: s.limits.FlushBytes, AckTimeout: s.limits.AckTimeout,
		TakeoverBurst: s.limits.TakeoverBurst, TakeoverInterval: s.limits.TakeoverInterval,
	})
	s.bans.server = s
	s.reloader = newReloader(s)
	s.host.Reload = s.reloader.everywhere
	s.host.Log = s.log
	s.host.HasReceiver = s.router.HasReceiver
	s.host.Pools = s.router.Pools()
	s.host.Shared = s.sharedValue
	s.serverHandle = host.NewServerHandle(&s.host)
	s.buildLogs()
	s.buildFiles()
	s.buildPush()
	s.buildRecords()
	s.buildGuests()
	s.backend = newBackend(s)
	s.backend.node.start()
	s.startExtending()
}

var errNoState = errors.New("relay: Server.Inbox or Server.Files is durable, but a restart would lose bans, cards and records; " +
	"set Server.State too, for example to the State of the disk.DB")

// checkMissingState is called for a server without a State. If the other stores are durable, the server refuses to serve.
func (s *Server) checkMissingState() {
	switch {
	case inbox.IsDurable(s.Inbox, false) || s.Files != nil && s.Files.Durable():
		s.refuseToServe(errNoState)
	case inbox.IsDurable(s.Inbox, true): // the Inbox does not say whether it is durable, and may wrap one in memory
		s.log.Warn("the relay has no State, so it forgets bans, cards and records at a restart",
			"remedy", "if the inbox survives a restart, set Server.State too")
	}
}

// refuseToServe records a mistake in the server's fields. It also logs the mistake, since Speak cannot return an error.
func (s *Server) refuseToServe(err error) {
	s.mistake = err
	s.log.Error("the relay refuses to serve", "err", err)
}

// begin registers a task that Shutdown waits for, and which must call s.tasks.End. The first one
// starts the periodic work.
func (s *Server) begin() error {
	s.init()
	if s.mistake != nil {
		return s.mistake
	}
	if !s.tasks.Begin() {
		return ErrServerClosed
	}
	s.startOnce.Do(func() {
		s.tasks.Repeat(loadInterval, s.checkLoad)
		s.repeatSweep(recordSweepInterval, s.sweepRecords)
		if s.guests != nil {
			s.repeatSweep(guestSweepInterval, s.guests.sweep)
		}
		if s.Inbox != nil {
			s.tasks.Repeat(s.limits.PurgeInterval, func(time.Duration) { s.purge() })
			s.watchFilling()
			s.tasks.Repeat(time.Minute, s.wakeLogReaders)
			s.repeatSweep(time.Minute, s.sweepLogSpace)
			s.repeatSweep(poolSweepInterval, s.host.Pools.Sweep)
		}
		if p := s.host.Push; p != nil {
			s.repeatSweep(s.limits.PurgeInterval, p.Sweep)
		}
		if files := s.host.Files; files != nil {
			s.tasks.Repeat(s.limits.PurgeInterval, func(time.Duration) { files.Clean() })
		}
	})
	return nil
}

// repeatSweep calls sweep periodically, except while the clock may be wrong. The inbox and the files check that themselves,
// because their passes have other work too.
func (s *Server) repeatSweep(interval time.Duration, sweep func()) {
	s.tasks.Repeat(interval, func(time.Duration) {
		if !s.host.DoubtsClock() {
			sweep()
		}
	})
}

// Drain closes all listeners, rejects new connections, and ends the existing ones with
// CodeGoingAway. Queued messages are written until ctx is done; the rest are stored, if
// there is an inbox. Drain waits for all connections to end and returns ctx.Err(). It may be
// called more than once, and on a server without listeners.
func (s *Server) Drain(ctx context.Context) error {
	s.init()
	s.conns.drain()
	ports := s.conns.list()
	spread := min(time.Duration(len(ports))*returnInterval, maxReturnTime)
	for _, p := range ports {
		go func() {
			p.awaitAcks(ctx)
			p.closeWithin(ctx, &Refusal{Code: CodeGoingAway, Reason: "the relay is going away", RetryAfter: time.Millisecond + rand.N(spread)})
		}()
	}
	for _, p := range ports {
		<-p.ended.Done()
	}
	return ctx.Err()
}

// Drain asks clients to return at random times, so that their logins do not arrive together.
const (
	returnInterval = 2 * time.Millisecond // returnInterval is the average time between the returns of two clients.
	maxReturnTime  = 10 * time.Second
)

// Shutdown calls Drain, stops the Forwarder, leaves the Cluster, and waits for all goroutines of
// the server to end. It returns the error of Drain.
func (s *Server) Shutdown(ctx context.Context) error {
	s.init()
	err := s.backend.node.drain(ctx)
	s.tasks.Close()
	if s.Mesh != nil {
		s.Mesh.Stop()
	}
	s.groups.Stop()
	if s.host.Files != nil {
		s.host.Files.Stop()
	}
	s.tasks.Wait()
	s.waker.Stop(ctx)
	if s.host.Push != nil {
		s.host.Push.Stop(ctx)
	}
	s.backend.node.stop()
	s.cancel()
	return err
}

// Close is like Shutdown, but does not wait for queued messages to be written. They are
// stored, if there is an inbox. It always returns nil.
func (s *Server) Close() error {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	_ = s.Shutdown(ctx)
	return nil
}

// limited reports to the log and to OnLimit, unless limit is empty.
func (s *Server) limited(dialect, limit string) {
	if limit == "" {
		return
	}
	s.host.LogLimit(dialect, limit, 1)
	if s.OnLimit != nil {
		s.OnLimit(dialect, limit)
	}
}

// defaultState is the State of a server that was given none. It reports when it is full.
type defaultState struct {
	*inbox.MemoryState
	limited func(limit string)
}

func (d defaultState) Put(ctx context.Context, bucket, key string, value []byte) error {
	err := d.MemoryState.Put(ctx, bucket, key, value)
	if errors.Is(err, inbox.ErrStorageFull) {
		d.limited("StateBytes")
	}
	return err
}
