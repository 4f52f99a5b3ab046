package relay

import (
	"context"
	"time"

	"github.com/sotto-relay/sotto/relay/internal/pool"
)

// poolSweepInterval is the time between searches for the counts of jobs that have expired.
const poolSweepInterval = time.Hour

// PoolStats describes the pools that have had workers at a server since it started, all together (docs/spec/pools.md). In a
// cluster, each such node counts all jobs that wait, but only its own workers and what they have done.
type PoolStats struct {
	Workers   int
	Waiting   int           // jobs that are due, and all those of the last 256 pools that have lost their workers
	Postponed int           // jobs that are not due yet
	Running   int           // jobs that workers have
	Oldest    time.Duration // for how long a worker has had its job, at most

	// These count since the start.
	Failed uint64 // attempts
	Buried uint64 // jobs that became dead
}

// PoolStats returns a snapshot. It asks the store about pools without workers. If that fails, only Waiting is incomplete.
func (s *Server) PoolStats(ctx context.Context) (PoolStats, error) {
	s.init()
	stats, err := s.host.Pools.Stats(ctx)
	return PoolStats(stats), err
}

// poolMember returns the function for pool.Config.Member.
func (s *Server) poolMember() func() (pool.Member, error) {
	if s.Cluster == nil {
		return nil
	}
	return func() (pool.Member, error) {
		parts, err := s.node.Parts()
		if err != nil {
			return nil, err
		}
		return parts.Pools, nil
	}
}
