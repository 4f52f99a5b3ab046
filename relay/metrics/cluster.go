package metrics

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/sotto-relay/sotto/relay"
)

// NewCluster returns the collector of the sotto_cluster_* metrics of one node. If s has no Cluster,
// it collects nothing.
func NewCluster(s *relay.Server) prometheus.Collector {
	if s.Cluster == nil {
		return group{}
	}
	counter := func(name, help string, value func(relay.ClusterStats) uint64) prometheus.Collector {
		return prometheus.NewCounterFunc(prometheus.CounterOpts{Name: "sotto_cluster_" + name, Help: help},
			func() float64 { return float64(value(s.ClusterStats())) })
	}
	return group{
		flag("sotto_cluster_joined", "1 while the node is a member of its cluster. Otherwise it serves nobody.",
			func() bool { return s.ClusterStats().Joined }),
		prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: "sotto_cluster_pending_puts", Help: "Messages that wait for their commit."},
			func() float64 { return float64(s.ClusterStats().PendingPuts) }),
		counter("losses_total", "Times that the node has lost its membership and closed all connections.",
			func(c relay.ClusterStats) uint64 { return c.Losses }),
		counter("published_bytes_total", "Bytes sent to all nodes, on the database's bus.",
			func(c relay.ClusterStats) uint64 { return c.PublishedBytes }),
		counter("sent_bytes_total", "Bytes of live traffic sent to single nodes: ephemeral messages, channel frames and copies.",
			func(c relay.ClusterStats) uint64 { return c.SentBytes }),
		counter("received_bytes_total", "Bytes received of both kinds, including what this node has published.",
			func(c relay.ClusterStats) uint64 { return c.ReceivedBytes }),
		counter("dropped_total", "Notices and copies for other nodes that were dropped because a queue was full.",
			func(c relay.ClusterStats) uint64 { return c.Dropped }),
	}
}

// NATSStats has the fields of nats.Stats, which converts to it. This package does not import
// cluster/nats, so that programs without NATS do not link its client.
type NATSStats struct {
	Connected                                      bool
	SentNATS, SentBus, Received, Dropped, Rejected uint64
}

// NewNATS returns the collector of the sotto_cluster_nats_* metrics.
func NewNATS(stats func() NATSStats) prometheus.Collector {
	counter := func(name, help string, value func(NATSStats) uint64) prometheus.Collector {
		return prometheus.NewCounterFunc(prometheus.CounterOpts{Name: "sotto_cluster_nats_" + name, Help: help},
			func() float64 { return float64(value(stats())) })
	}
	return group{
		flag("sotto_cluster_nats_connected", "1 while the node is connected to NATS. Otherwise the database carries live traffic.",
			func() bool { return stats().Connected }),
		counter("sent_total", "Batches of live traffic sent over NATS.", func(s NATSStats) uint64 { return s.SentNATS }),
		counter("fallbacks_total", "Batches of live traffic sent through the database instead.", func(s NATSStats) uint64 { return s.SentBus }),
		counter("received_total", "Batches of live traffic received over NATS.", func(s NATSStats) uint64 { return s.Received }),
		counter("dropped_total", "Batches that arrived over NATS faster than the node could receive them.", func(s NATSStats) uint64 { return s.Dropped }),
		counter("rejected_total", "NATS messages that were malformed, forged or replayed.", func(s NATSStats) uint64 { return s.Rejected }),
	}
}
