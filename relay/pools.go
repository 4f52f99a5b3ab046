package relay

import (
	"context"
	"time"

	"github.com/sotto-relay/sotto/relay/internal/pool"
)

// poolSweepInterval is the time between sweeps, which remove the counts of attempts that expired jobs have left behind.
const poolSweepInterval = time.Hour

// PoolStats sums up all pools that have had workers at a server since it started (docs/spec/pools.md). In a cluster, each
// node that has had workers of a pool counts all of the pool's waiting jobs, but only its own workers and their work.
type PoolStats struct {
	Workers   int
	Waiting   int           // due jobs, plus all jobs of the last 256 pools that have lost their workers
	Postponed int           // jobs that are not due yet
	Running   int           // jobs that are held by workers
	Oldest    time.Duration // the longest time for which a worker has held a running job

	// These are totals since the server started.
	Failed uint64 // failed attempts
	Buried uint64 // jobs that became dead
}

// PoolStats returns a snapshot. It asks the store about pools without workers. If the store fails, PoolStats returns
// the error together with a snapshot in which only Waiting is incomplete.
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
