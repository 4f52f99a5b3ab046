package metrics

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/relay"
)

// NewPools returns the collector of the sotto_pool_* metrics, which sum up all pools. Each collection asks the
// server's store for the number of dead jobs, if the store is an [inbox.Meter], and for the waiting jobs of pools
// without workers. A figure that the store does not deliver within two seconds is left out.
func NewPools(s *relay.Server) prometheus.Collector {
	c := poolCollector{server: s}
	c.workers = c.add("pool_workers", "Workers of pools that are connected to this server.")
	c.jobs = c.add("pool_jobs", "Jobs of the pools that have had workers at this server, by state.", "state")
	c.oldest = c.add("pool_oldest_running_seconds", "For how long a worker at this server has had its job, at most.")
	c.failed = c.add("pool_failed_attempts_total", "Failed attempts after which this server has postponed a job.")
	c.buried = c.add("pool_buried_total", "Jobs that have become dead at this server.")
	c.dead = c.add("pool_dead_jobs", "Dead jobs in the store, which a cluster shares.")
	return c
}

type poolCollector struct {
	descriptions
	server                                      *relay.Server
	workers, jobs, oldest, failed, buried, dead *prometheus.Desc
}

func (c poolCollector) Collect(ch chan<- prometheus.Metric) {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	s, err := c.server.PoolStats(ctx)
	if err == nil {
		ch <- prometheus.MustNewConstMetric(c.jobs, prometheus.GaugeValue, float64(s.Waiting), "waiting")
	}
	ch <- prometheus.MustNewConstMetric(c.workers, prometheus.GaugeValue, float64(s.Workers))
	ch <- prometheus.MustNewConstMetric(c.jobs, prometheus.GaugeValue, float64(s.Postponed), "postponed")
	ch <- prometheus.MustNewConstMetric(c.jobs, prometheus.GaugeValue, float64(s.Running), "running")
	ch <- prometheus.MustNewConstMetric(c.oldest, prometheus.GaugeValue, s.Oldest.Seconds())
	ch <- prometheus.MustNewConstMetric(c.failed, prometheus.CounterValue, float64(s.Failed))
	ch <- prometheus.MustNewConstMetric(c.buried, prometheus.CounterValue, float64(s.Buried))

	meter, ok := inbox.As[inbox.Meter](c.server.Inbox)
	if !ok {
		return
	}
	if dead, _, err := meter.RealmTotals(ctx, relay.RealmDead); err == nil {
		ch <- prometheus.MustNewConstMetric(c.dead, prometheus.GaugeValue, float64(dead))
	}
}
