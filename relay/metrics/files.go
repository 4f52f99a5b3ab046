package metrics

import (
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/internal/host"
)

// NewFiles returns the collector of the sotto_file_* metrics. It reports nothing for a server without Files.
func NewFiles(s *relay.Server) prometheus.Collector {
	c := fileCollector{server: s}
	c.stored = c.add("file_stored", "Stored files, including unfinished ones. A cluster shares them.")
	c.room = c.add("file_room_bytes", "The room for all stored files.")
	c.roomUsed = c.add("file_room_used_bytes", "How much of their room stored files take.")
	c.transferred = c.add("file_transferred_bytes_total", "Bytes of files that this server has stored or sent.", "direction")
	c.failures = c.add("file_failures_total", "Failures of this server to access the contents or records of files.")
	return c
}

type fileCollector struct {
	descriptions
	server                                        *relay.Server
	stored, room, roomUsed, transferred, failures *prometheus.Desc
}

func (c fileCollector) Collect(ch chan<- prometheus.Metric) {
	files := host.OfServer(c.server).Files
	if files == nil {
		return
	}
	ch <- prometheus.MustNewConstMetric(c.transferred, prometheus.CounterValue, float64(files.Uploaded.Load()), "upload")
	ch <- prometheus.MustNewConstMetric(c.transferred, prometheus.CounterValue, float64(files.Downloaded.Load()), "download")
	ch <- prometheus.MustNewConstMetric(c.failures, prometheus.CounterValue, float64(files.Failures.Load()))
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
	defer cancel()
	if total, room, err := files.Totals(ctx); err == nil {
		ch <- prometheus.MustNewConstMetric(c.stored, prometheus.GaugeValue, float64(total.Files))
		ch <- prometheus.MustNewConstMetric(c.room, prometheus.GaugeValue, float64(room))
		ch <- prometheus.MustNewConstMetric(c.roomUsed, prometheus.GaugeValue, float64(total.Bytes))
	}
}
