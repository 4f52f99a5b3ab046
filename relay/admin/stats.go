package admin

import (
	"context"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/cluster"
	"github.com/sotto-relay/sotto/internal/poolstore"
	"github.com/sotto-relay/sotto/relay"
)

// A Limit has the arguments of relay.Server.OnLimit.
type Limit struct{ Dialect, Name string }

// A LimitCount says how often a limit has refused, dropped or delayed something.
type LimitCount struct {
	Limit
	Hits uint64
}

// Counters are the totals of one node since it started.
type Counters struct {
	Node    cluster.NodeID // zero without a cluster
	Started time.Time
	Uptime  time.Duration
	Stats   relay.Stats
	Limits  []LimitCount
}

// A Sample holds the counters of all nodes at one moment.
type Sample struct {
	Time        time.Time
	Nodes       []Counters
	Silent      []cluster.NodeID // the nodes that did not answer
	Stored      int              // messages in the inbox, without logs
	StoredBytes int64
}

// Sample reads the counters of all nodes. Two samples give rates; see [Sample.Since].
func (a *Admin) Sample(ctx context.Context) (s Sample, err error) {
	answers, silent, err := a.ask(ctx, question{Counters: &struct{}{}})
	if err != nil {
		return s, err
	}
	s.Time, s.Silent = time.Now(), silent
	for _, answer := range answers {
		if c := answer.Counters; c != nil {
			c.Node = answer.node
			s.Nodes = append(s.Nodes, *c)
		}
	}
	if a.srv.Inbox == nil {
		return s, nil
	}
	entries, logBytes, err := a.srv.LogTotals(ctx)
	if err == nil {
		s.Stored, s.StoredBytes, err = a.srv.Inbox.Totals(ctx)
		s.Stored, s.StoredBytes = max(0, s.Stored-entries), max(0, s.StoredBytes-logBytes)
	}
	if err == nil {
		s.Stored, s.StoredBytes, err = poolstore.WithoutFinished(ctx, a.srv.Inbox, s.Stored, s.StoredBytes)
	}
	return s, err
}

func (a *Admin) localCounters() *Counters {
	c := &Counters{Started: a.started, Uptime: time.Since(a.started), Stats: a.srv.Stats()}
	if a.config.Limits != nil {
		c.Limits = a.config.Limits()
	}
	return c
}

// A Rate describes one counter, summed over the nodes.
type Rate struct {
	PerSecond float64 `json:"per_second"`
	Total     uint64  `json:"total"`
}

// Rates holds what has happened between two samples. The maps leave out counters that are still zero.
type Rates struct {
	// Messages has the counters of relay.Stats under the names received, accepted, delivered, expired,
	// dropped and refused.
	Messages map[string]Rate

	Dropped  map[string]Rate // messages, by reason
	Ended    map[string]Rate // connections, by the name of their relay.Code
	Rejected map[string]Rate // likewise
	Limits   map[Limit]Rate
}

// Since returns the rates between an earlier sample and s. A node that is not in both, or has restarted
// between them, adds only to the totals.
func (s Sample) Since(earlier Sample) Rates {
	r := Rates{map[string]Rate{}, map[string]Rate{}, map[string]Rate{}, map[string]Rate{}, map[Limit]Rate{}}
	for _, now := range s.Nodes {
		before := now
		if i := slices.IndexFunc(earlier.Nodes, func(c Counters) bool { return c.Node == now.Node && c.Started.Equal(now.Started) }); i >= 0 {
			before = earlier.Nodes[i]
		}
		elapsed := now.Uptime - before.Uptime
		addRates(r.Messages, before.messages(), now.messages(), elapsed)
		addRates(r.Dropped, before.Stats.DroppedBy, now.Stats.DroppedBy, elapsed)
		addRates(r.Ended, before.Stats.Ended, now.Stats.Ended, elapsed)
		addRates(r.Rejected, before.Stats.Turned, now.Stats.Turned, elapsed)
		addRates(r.Limits, before.limits(), now.limits(), elapsed)
	}
	return r
}

func addRates[K comparable](rates map[K]Rate, before, now map[K]uint64, elapsed time.Duration) {
	for name, total := range now {
		if total == 0 {
			continue
		}
		rate := rates[name]
		rate.Total += total
		if elapsed > 0 && total > before[name] {
			rate.PerSecond += float64(total-before[name]) / elapsed.Seconds()
		}
		rates[name] = rate
	}
}

func (c *Counters) messages() map[string]uint64 {
	s := &c.Stats
	return map[string]uint64{
		"received": s.Messages, "accepted": s.Accepted, "delivered": s.Delivered,
		"expired": s.Expired, "dropped": s.Dropped, "refused": s.Refused,
	}
}

func (c *Counters) limits() map[Limit]uint64 {
	hits := make(map[Limit]uint64)
	for _, l := range c.Limits {
		hits[l.Limit] += l.Hits
	}
	return hits
}
