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
	return fileCollector{
		server:      s,
		stored:      desc("file_stored", "Stored files, including unfinished ones. A cluster shares them."),
		room:        desc("file_room_bytes", "The room for all stored files."),
		roomUsed:    desc("file_room_used_bytes", "How much of their room stored files take."),
		transferred: desc("file_transferred_bytes_total", "Bytes of files that this server has stored or sent.", "direction"),
		failures:    desc("file_failures_total", "Failures of this server to access the contents or records of files."),
	}
}

type fileCollector struct {
	server                                        *relay.Server
	stored, room, roomUsed, transferred, failures *prometheus.Desc
}

func (c fileCollector) Describe(ch chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{c.stored, c.room, c.roomUsed, c.transferred, c.failures} {
		ch <- d
	}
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
