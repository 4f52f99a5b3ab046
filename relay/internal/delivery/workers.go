package delivery

import (
	"cmp"

	"github.com/sotto-relay/sotto/internal/ratelimit/fairshare"
	"github.com/sotto-relay/sotto/internal/wire/reason"
	"github.com/sotto-relay/sotto/relay/internal/pool"
	"github.com/sotto-relay/sotto/relay/internal/standby"
	"github.com/sotto-relay/sotto/relay/msg"
)

// This file connects the workers of a pool, which are standby sessions, with package pool. A worker that has the primary
// role is a consumer without a backlog reader. Delivery therefore never becomes live, and every message is stored.

// Pools returns the router's pools. No worker may join them unless the router has an inbox.
func (r *Router) Pools() *pool.Table { return r.pools }

// PoolRefuses returns the refusal of an ordinary claim for an address that has workers.
func PoolRefuses() *msg.Refusal {
	return &msg.Refusal{Code: msg.CodeDenied, Reason: reason.HasPool}
}

// Worker returns the session's part in a pool, or nil if the session is not a worker. It may be called from any goroutine.
func (s *Session) Worker() *pool.Worker { return s.worker.Load() }

// isWorker reports whether s is a worker. s may be nil. The caller holds the recipient's lock.
func (s *Session) isWorker() bool { return s != nil && s.standing.standby == standby.Working }

// joinPool makes s a worker, which gets no jobs yet. The caller holds mu.
func (rc *recipient) joinPool(s *Session, c *Claim) {
	terms := pool.Terms{Quota: s.Quota.Quota, TTL: cmp.Or(s.Quota.SealedTTL, s.Quota.TTL), Source: fairshare.SourceOf(s.conn)}
	s.worker.Store(rc.router.pools.Join(rc.addr, pool.Link{Peer: c.Peer, Queue: s.queue, Flusher: s.flusher, Terms: terms}))
}

// admitWorker starts a new worker, or tells the worker that it must wait. The caller holds mu, and has announced the
// session's role.
func (rc *recipient) admitWorker(s *Session, c *Claim) {
	switch {
	case c.Granted && c.Works, !c.Granted && rc.consumer.isWorker():
		s.Worker().Start(rc.readerDone())
	default:
		s.tell(c.Peer.AnnounceWait())
	}
}

// startWorkers starts all workers. It is called when a worker has got the primary role, at a server that does not
// share its inbox. The caller holds mu.
func (rc *recipient) startWorkers() {
	rc.consumer.Worker().Start(rc.readerDone())
	for _, s := range rc.secondaries {
		if s.isWorker() {
			s.Worker().Start(rc.readerDone())
		}
	}
}

// readerDone returns nil, or a channel that is closed when an earlier consumer's entries have been deleted. The caller holds mu.
func (rc *recipient) readerDone() <-chan struct{} {
	if rc.reader == nil {
		return nil
	}
	return rc.reader.done
}

// StartWorking starts a worker, as the servers that share the inbox have decided. It may be called from any goroutine.
func (s *Session) StartWorking() {
	s.Worker().Start(nil)
}
