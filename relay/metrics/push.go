package metrics

import (
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/internal/host"
)

// NewPush returns the collector of the sotto_push* metrics. If s sends no pushes, it collects nothing.
func NewPush(s *relay.Server) prometheus.Collector {
	p := host.OfServer(s).Push
	if p == nil {
		return group{}
	}
	counter := func(result string, value *atomic.Uint64) prometheus.Collector {
		return prometheus.NewCounterFunc(prometheus.CounterOpts{
			Name:        "sotto_pushes_total",
			Help:        "Requests to push services, by result. sent: accepted; gone: the subscription has ended; failed: anything else.",
			ConstLabels: prometheus.Labels{"result": result},
		}, func() float64 { return float64(value.Load()) })
	}
	return group{
		counter("sent", &p.Sent), counter("gone", &p.Gone), counter("failed", &p.Failed),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "sotto_push_subscriptions", Help: "Keys with a push subscription. A cluster shares them."},
			func() float64 { return float64(p.Table.Len()) }),
	}
}
