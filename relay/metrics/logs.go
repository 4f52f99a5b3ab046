package metrics

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/sotto-relay/sotto/internal/wire/logs"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/internal/host"
	"github.com/sotto-relay/sotto/relay/internal/logspace"
)

// NewLogs returns the collector of the sotto_log_* metrics. Each collection asks the server's store for
// the size of the logs, and leaves that out if there is no answer within two seconds.
func NewLogs(s *relay.Server) prometheus.Collector {
	c := logCollector{server: s}
	c.appended = c.add("log_appended_total", "Entries that this server has stored in the logs of groups.")
	c.snapshots = c.add("log_snapshots_total", "Snapshots that this server has stored.")
	c.deletions = c.add("log_deletions_total", "Deletions of entries that this server has stored.")
	c.reads = c.add("log_reads", "Reads of logs in progress, including those that wait for new entries.")
	c.entries = c.add("log_entries", "Entries, snapshots and rosters in the store, which a cluster shares.")
	c.bytes = c.add("log_bytes", "The size of the entries, snapshots and rosters in the store.")
	c.room = c.add("log_room_bytes", "The room for all logs, which is half of the store.")
	c.roomUsed = c.add("log_room_used_bytes", "How much of their room logs take, including the store's overhead.")
	c.full = c.add("log_full", "1 while the room for logs is so full that only small ones can grow, or none.")
	c.refused = c.add("log_refused_total", "Writes to logs that this server has refused for lack of room.", "reason")
	c.filling = c.add("filling", "1 while the store, the room for logs or files, or one chat is nearly full.", "what")
	return c
}

type logCollector struct {
	descriptions
	server                                     *relay.Server
	appended, snapshots, reads, entries, bytes *prometheus.Desc
	room, roomUsed, full, refused, filling     *prometheus.Desc
	deletions                                  *prometheus.Desc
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
		c.collectRoom(ctx, ch)
	}
	parts := host.OfServer(c.server)
	ch <- prometheus.MustNewConstMetric(c.deletions, prometheus.CounterValue, float64(parts.Deletions.Load()))
	ch <- prometheus.MustNewConstMetric(c.refused, prometheus.CounterValue, float64(parts.StoreFull.Load()), "store")
	ch <- prometheus.MustNewConstMetric(c.refused, prometheus.CounterValue, float64(parts.RoomFull.Load()), "room")
	ch <- prometheus.MustNewConstMetric(c.refused, prometheus.CounterValue, float64(parts.ShareFull.Load()), "source")
	filling := map[logs.Resource]float64{logs.WholeStore: 0, logs.LogRoom: 0, logs.FileRoom: 0, logs.OneChat: 0}
	for _, resource := range parts.Filling(ctx) {
		filling[resource] = 1
	}
	for resource, value := range filling {
		ch <- prometheus.MustNewConstMetric(c.filling, prometheus.GaugeValue, value, string(resource))
	}
}

func (c logCollector) collectRoom(ctx context.Context, ch chan<- prometheus.Metric) {
	u, err := host.OfServer(c.server).Space().Usage(ctx, logspace.Source{})
	if err != nil || u.Capacity == 0 {
		return
	}
	var full float64
	if u.All != logs.HasRoom {
		full = 1
	}
	ch <- prometheus.MustNewConstMetric(c.room, prometheus.GaugeValue, float64(u.Capacity))
	ch <- prometheus.MustNewConstMetric(c.roomUsed, prometheus.GaugeValue, float64(u.Used))
	ch <- prometheus.MustNewConstMetric(c.full, prometheus.GaugeValue, full)
}
