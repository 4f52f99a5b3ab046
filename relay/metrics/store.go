package metrics

import "github.com/prometheus/client_golang/prometheus"

// A Store reports the condition of a relay's storage. *disk.DB and *postgres.DB implement it.
type Store interface {
	Full() bool     // there is no room for new messages
	Err() error     // why the store has failed, or nil
	Damaged() int64 // how often damaged data was skipped
}

// NewStore returns the collector of the sotto_store_* metrics.
func NewStore(s Store) prometheus.Collector {
	return group{
		flag("sotto_store_full", "1 while the store has no room for new messages.", s.Full),
		flag("sotto_store_failed", "1 while the store cannot be used. After a failure of the disk, the relay has to be restarted.",
			func() bool { return s.Err() != nil }),
		prometheus.NewCounterFunc(prometheus.CounterOpts{Name: "sotto_store_damaged_total",
			Help: "How many times something in the store was found damaged, and left out."},
			func() float64 { return float64(s.Damaged()) }),
	}
}

// flag returns a gauge that is 1 while a condition holds, and otherwise 0.
func flag(name, help string, is func() bool) prometheus.Collector {
	return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help}, func() float64 {
		if is() {
			return 1
		}
		return 0
	})
}

// A group registers several collectors as one.
type group []prometheus.Collector

func (g group) Describe(ch chan<- *prometheus.Desc) {
	for _, c := range g {
		c.Describe(ch)
	}
}

func (g group) Collect(ch chan<- prometheus.Metric) {
	for _, c := range g {
		c.Collect(ch)
	}
}
