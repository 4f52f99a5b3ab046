package relay

import (
	"context"
	"fmt"
	"time"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/budget"
	"github.com/sotto-relay/sotto/relay/internal/host"
	"github.com/sotto-relay/sotto/relay/internal/logspace"
)

// The brep dialect keeps the logs of groups, because that needs cryptography. This file has the core's side.

// LogPermissions says what a peer may do with the logs of its groups. Members can always fetch the roster.
type LogPermissions struct {
	Read  bool
	Write bool // Write allows the peer to append, make snapshots, erase, and change rosters.
}

// LogStats holds a server's counters for logs. Their entries do not count as messages.
type LogStats struct {
	Appended  uint64 // entries stored
	Snapshots uint64 // snapshots stored
	Reads     int    // Reads counts the reads in progress, including those that wait for new entries.
}

func (s *Server) buildLogs() {
	l := &s.host // LogStats may be reading its counters
	l.Context, l.Inbox, l.State, l.Tasks = s.ctx, s.Inbox, s.State, s.tasks
	l.Clustered, l.HasMesh, l.LimitSources = s.Cluster != nil, s.Mesh != nil, s.Authenticate == nil && !s.limits.Unmetered
	l.Entries, l.Bytes, l.TTL = s.limits.LogEntries, s.limits.LogBytes, s.limits.LogTTL
	l.Space, l.Appending, l.Filling = s.logSpace, s.notifyWhenAppended, s.filling
	l.Loads = s.transit.NewPool(budget.PoolOptions{Limit: s.limits.TransitBytes / 4, LimitSources: l.LimitSources})
	l.Pages = s.transit.NewPool(budget.PoolOptions{
		Limit: s.limits.TransitBytes / 2, LimitSources: l.LimitSources, OnWait: func() { s.limited("", "TransitBytes") },
	})
}

type logSpaceKey struct{}

func (s *Server) logSpace() *logspace.Space {
	space, ok := s.shared.Load(logSpaceKey{})
	if !ok {
		c := logspace.Config{
			Context: s.ctx, Inbox: s.Inbox, Realm: RealmLog, State: s.State, Log: s.log,
			LogEntries: s.limits.LogEntries, LogBytes: s.limits.LogBytes,
		}
		if _, ok := s.State.(defaultState); ok {
			c.State = nil // it would be a second copy in memory
		}
		space, _ = s.shared.LoadOrStore(logSpaceKey{}, logspace.New(c))
	}
	return space.(*logspace.Space)
}

func (s *Server) sweepLogSpace() {
	if err := s.logSpace().Sweep(s.ctx); err != nil {
		s.host.StoreFailed(fmt.Errorf("cannot return the room of expired entries of logs: %w", err))
	}
}

// LogStats returns the counters for logs. It may be called at any time.
func (s *Server) LogStats() LogStats {
	return LogStats{uint64(s.host.Appended.Load()), uint64(s.host.Snapshots.Load()), int(s.host.Reads.Load())}
}

// LogTotals returns the number and size of the entries, snapshots and rosters in the Inbox, including
// expired ones that have not been purged. They are zero if the store is no [inbox.Meter];
// its logs then count as messages that were found at the start.
func (s *Server) LogTotals(ctx context.Context) (entries int, bytes int64, err error) {
	s.init()
	return s.logTotals(ctx)
}

func (s *Server) logTotals(ctx context.Context) (entries int, bytes int64, err error) {
	if m, ok := inbox.As[inbox.Meter](s.Inbox); ok {
		return m.RealmTotals(ctx, RealmLog)
	}
	return 0, 0, nil
}

// announceLog wakes the readers of an address on all nodes.
func (s *Server) announceLog(a Address) {
	(*clusterEvents)(s).WakeLog(a)
	if parts, _ := s.clusterParts(); parts != nil {
		parts.Mail.Announce(a)
	}
}

func (e *clusterEvents) WakeLog(a Address) {
	if k, ok := (*Server)(e).extension(RealmLog).(host.Keeper); ok {
		k.Wake(a)
	}
}

func (e *clusterEvents) WakeLogs() {
	if k, ok := (*Server)(e).extension(RealmLog).(host.Keeper); ok {
		k.AnnouncementsLost()
	}
}

func (s *Server) wakeLogReaders(time.Duration) {
	if k, ok := s.extension(RealmLog).(host.Keeper); ok {
		k.WakeAll()
	}
}
