package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/internal/host"
)

// NewRecords returns the collector of the sotto_record_* metrics.
func NewRecords(s *relay.Server) prometheus.Collector {
	table := host.OfServer(s).Records
	return group{
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "sotto_record_keys",
			Help: "Identities that have records. A cluster shares them.",
		}, func() float64 {
			keys, _ := table.Totals()
			return float64(keys)
		}),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{
			Name: "sotto_record_bytes",
			Help: "What the records of all identities count against the limit record-bytes. A cluster shares them.",
		}, func() float64 {
			_, bytes := table.Totals()
			return float64(bytes)
		}),
	}
}
