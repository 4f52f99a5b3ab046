package logstore

import (
	"errors"

	"github.com/sotto-relay/sotto/internal/budget"
	"github.com/sotto-relay/sotto/internal/memlimit"
	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay"
)

const (
	maxReads = 1024 // maxReads limits the reads of one session.
	readCost = 512  // the memory of an idle read that is the only one of its log, in bytes
)

var (
	errReads = &relay.Refusal{Code: relay.CodeQuota,
		Reason: "too many reads are in progress on this connection; follow fewer logs at a time"}
	errSourceReads = &relay.Refusal{Code: relay.CodeQuota,
		Reason: "your network address follows too many logs at this relay; follow fewer at a time, or ask its operator for more memory"}
	errAllReads = &relay.Refusal{Code: relay.CodeQuota,
		Reason: "the relay has no memory to follow more logs; try again later, or ask its operator for more memory"}
)

// newReadPool returns the memory for open reads.
func newReadPool(limitSources bool) *budget.Pool {
	limit := memlimit.Share(16, 4<<30)
	return budget.New(limit, nil).NewPool(budget.PoolOptions{Limit: limit, LimitSources: limitSources})
}

// A readCharge is what a read has of the memory for open reads. Session.mu guards it.
type readCharge struct {
	own   budget.Hold
	group budget.Hold // shared with the other reads of the group

	exempt bool // see Session.charge
}

type groupKey struct {
	address logs.Group
	cost    int
}

// charge accounts for a new read. A roster can be fetched even without memory, or nobody could remove a
// member then, but by only one read of a session at a time.
func (s *Session) charge(r *read, g *group, log logs.ID) (err error) {
	c := &r.charge
	if c.own, err = s.keeper.readPool.TryHold(s.conn.Source(), nil, readCost); err == nil {
		if err = s.chargeGroup(c, g); err == nil {
			return nil
		}
	}
	if c.own.Release(); log.IsLog() {
		return s.refuseRead(err)
	}
	if err := s.exemptReads.WaitBelow(s.conn, 1); err != nil {
		return err
	}
	s.exemptReads.Acquire(1)
	c.exempt = true
	return nil
}

// recharge accounts for a roster that has grown since the read began.
func (s *Session) recharge(r *read) (err error) {
	s.mu.Lock()
	if s.reads[r.id] == r {
		err = s.chargeGroup(&r.charge, r.tail.group)
	}
	s.mu.Unlock()
	return s.refuseRead(err)
}

func (s *Session) chargeGroup(c *readCharge, g *group) error {
	key := groupKey{g.address, g.cost()}
	if key.cost <= c.group.Size() {
		return nil
	}
	hold, err := s.keeper.readPool.TryHold(s.conn.Source(), key, key.cost)
	if err == nil {
		c.group.Release()
		c.group = hold
	}
	return err
}

// discharge is called once for a read that has ended.
func (s *Session) discharge(r *read) {
	r.charge.own.Release()
	r.charge.group.Release()
	if r.charge.exempt {
		s.exemptReads.Release(1)
	}
}

// refuseRead reports an error of the pool to the operator, and returns its refusal. It passes nil on.
func (s *Session) refuseRead(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, budget.ErrSourceFull):
		s.conn.Limited("LogSourceReads")
		return errSourceReads
	}
	s.conn.Limited("LogReadMemory")
	return errAllReads
}
