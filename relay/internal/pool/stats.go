package pool

import (
	"context"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/relay/msg"
)

// maxDeserted bounds the pools without workers that Stats asks the store about.
const maxDeserted = 256

// Stats describes all pools of a server; see relay.PoolStats.
type Stats struct {
	Workers, Waiting, Postponed, Running int
	Oldest                               time.Duration
	Failed, Buried                       uint64
}

// Stats returns a snapshot. After an error, Waiting lacks the jobs of some pools without workers.
func (t *Table) Stats(ctx context.Context) (Stats, error) {
	s := Stats{Failed: t.failed.Load(), Buried: t.buried.Load()}
	for _, d := range t.list() {
		d.addStats(&s)
	}
	t.mu.RLock()
	deserted := slices.Clone(t.deserted)
	t.mu.RUnlock()
	for _, a := range deserted {
		if t.config.Router.HasReceiver(a) { // the address is not a deserted pool at present
			continue
		}
		n, _, err := t.config.Inbox.Count(ctx, a)
		if err != nil {
			return s, err
		}
		s.Waiting += n
	}
	return s, nil
}

// setDeserted records whether a pool has lost its last worker. The caller holds mu.
func (t *Table) setDeserted(a msg.Address, isDeserted bool) {
	t.deserted = slices.DeleteFunc(t.deserted, func(other msg.Address) bool { return other == a })
	if isDeserted {
		t.deserted = append(t.deserted, a)
		t.deserted = t.deserted[max(0, len(t.deserted)-maxDeserted):]
	}
}

func (d *dispatcher) addStats(s *Stats) {
	d.mu.Lock()
	defer d.mu.Unlock()
	s.Workers += len(d.workers)
	s.Waiting += d.index.due + d.index.alone.Len()
	s.Postponed += len(d.index.later)
	for _, w := range d.workers {
		s.Running += len(w.jobs)
		for _, j := range w.jobs {
			s.Oldest = max(s.Oldest, time.Since(j.handed))
		}
	}
}
