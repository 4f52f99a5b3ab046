package metrics

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/sotto-relay/sotto/relay"
)

// NewLogs returns the collector of the sotto_log_* metrics. Each collection asks the server's store for
// the size of the logs, and leaves that out if there is no answer within two seconds.
func NewLogs(s *relay.Server) prometheus.Collector {
	return logCollector{
		server:    s,
		appended:  desc("log_appended_total", "Entries that this server has stored in the logs of groups."),
		snapshots: desc("log_snapshots_total", "Snapshots that this server has stored."),
		reads:     desc("log_reads", "Reads of logs in progress, including those that wait for new entries."),
		entries:   desc("log_entries", "Entries, snapshots and rosters in the store, which a cluster shares."),
		bytes:     desc("log_bytes", "The size of the entries, snapshots and rosters in the store."),
	}
}

type logCollector struct {
	server                                     *relay.Server
	appended, snapshots, reads, entries, bytes *prometheus.Desc
}

func (c logCollector) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{c.appended, c.snapshots, c.reads, c.entries, c.bytes} {
		ch <- d
	}
}

func (c logCollector) Collect(ch chan<- prometheus.Metric) {
	s := c.server.LogStats()
	ch <- prometheus.MustNewConstMetric(c.appended, prometheus.CounterValue, float64(s.Appended))
	ch <- prometheus.MustNewConstMetric(c.snapshots, prometheus.CounterValue, float64(s.Snapshots))
	ch <- prometheus.MustNewConstMetric(c.reads, prometheus.GaugeValue, float64(s.Reads))
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	if entries, bytes, err := c.server.LogTotals(ctx); err == nil {
		ch <- prometheus.MustNewConstMetric(c.entries, prometheus.GaugeValue, float64(entries))
		ch <- prometheus.MustNewConstMetric(c.bytes, prometheus.GaugeValue, float64(bytes))
	}
}
