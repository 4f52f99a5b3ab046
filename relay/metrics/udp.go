package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/sotto-relay/sotto/transport/udp"
)

// NewUDP returns the collector of the sotto_udp_* metrics, which are sums over listeners. They
// include datagrams that are dropped before the relay sees them. Without listeners, it collects
// nothing.
func NewUDP(listeners ...*udp.Listener) prometheus.Collector {
	if len(listeners) == 0 {
		return group{}
	}
	counter := func(name, help string, labels prometheus.Labels, value func(udp.Stats) int64) prometheus.Collector {
		opts := prometheus.CounterOpts{Name: "sotto_udp_" + name, Help: help, ConstLabels: labels}
		return prometheus.NewCounterFunc(opts, func() (sum float64) {
			for _, l := range listeners {
				sum += float64(value(l.Stats()))
			}
			return sum
		})
	}
	dropped := func(reason string, value func(udp.Stats) int64) prometheus.Collector {
		return counter("dropped_total", "Datagrams dropped, by reason.", prometheus.Labels{"reason": reason}, value)
	}
	return group{
		counter("received_total", "Datagrams received, including dropped ones.", nil, func(s udp.Stats) int64 { return s.Received }),
		counter("sent_total", "Datagrams sent.", nil, func(s udp.Stats) int64 { return s.Sent }),
		dropped("rate-limited", func(s udp.Stats) int64 { return s.Limited }),
		dropped("wrong-token", func(s udp.Stats) int64 { return s.WrongPair }),
		dropped("no-session", func(s udp.Stats) int64 { return s.Unanswered }),
		dropped("refused", func(s udp.Stats) int64 { return s.Refused }),
		dropped("too-large", func(s udp.Stats) int64 { return s.TooLarge }),
		dropped("overrun", func(s udp.Stats) int64 { return s.Overrun }),
		dropped("empty", func(s udp.Stats) int64 { return s.Empty }),
		dropped("unproven", func(s udp.Stats) int64 { return s.Unproven }),
		dropped("unsent", func(s udp.Stats) int64 { return s.Unsent }),
	}
}
