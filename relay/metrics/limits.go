package metrics

import "github.com/prometheus/client_golang/prometheus"

// NewLimits returns the collector of sotto_limit_hits_total, and the function that counts a hit.
// Use that function as the OnLimit of a relay.Server or node.Config, or call it from there.
func NewLimits() (c prometheus.Collector, hit func(dialect, limit string)) {
	hits := prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "sotto_limit_hits_total",
		Help: "Times that a limit refused or slowed a client. A series appears with its first hit.",
	}, []string{"dialect", "limit"})
	return hits, func(dialect, limit string) { hits.WithLabelValues(dialect, limit).Inc() }
}
