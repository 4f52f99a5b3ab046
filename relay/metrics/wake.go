package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/sotto-relay/sotto/relay"
)

// NewWake returns the collector of sotto_wakeups_total. If s has no Wake, it collects nothing.
func NewWake(s *relay.Server) prometheus.Collector {
	if s.Wake == nil {
		return group{}
	}
	counter := func(result string, value func(relay.WakeStats) uint64) prometheus.Collector {
		return prometheus.NewCounterFunc(prometheus.CounterOpts{
			Name:        "sotto_wakeups_total",
			Help:        "Absent recipients with new mail, by result. reported: the hook succeeded; failed: it returned an error; dropped: it was not called.",
			ConstLabels: prometheus.Labels{"result": result},
		}, func() float64 { return float64(value(s.WakeStats())) })
	}
	return group{
		counter("reported", func(w relay.WakeStats) uint64 { return w.Reported }),
		counter("failed", func(w relay.WakeStats) uint64 { return w.Failed }),
		counter("dropped", func(w relay.WakeStats) uint64 { return w.Dropped }),
	}
}
