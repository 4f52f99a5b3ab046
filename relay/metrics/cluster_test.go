package metrics

import (
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/cluster/clustertest"
	"github.com/sotto-relay/sotto/relay"
)

// valuesOf returns the values of metrics without labels, by name.
func valuesOf(t *testing.T, c prometheus.Collector) map[string]float64 {
	registry := prometheus.NewPedanticRegistry()
	require.NoError(t, registry.Register(c))
	families, err := registry.Gather()
	require.NoError(t, err)
	values := make(map[string]float64)
	for _, f := range families {
		values[f.GetName()] = f.Metric[0].GetGauge().GetValue() + f.Metric[0].GetCounter().GetValue()
	}
	return values
}

func TestClusterMetrics(t *testing.T) {
	assert.Empty(t, valuesOf(t, NewCluster(new(relay.Server))))
	synctest.Test(t, func(t *testing.T) {
		node := clustertest.New().Node()
		s := &relay.Server{Cluster: node, Logger: slog.New(slog.DiscardHandler)}
		defer s.Close()
		c := NewCluster(s)
		assert.Subset(t, valuesOf(t, c), map[string]float64{"sotto_cluster_joined": 1, "sotto_cluster_losses_total": 0})
		node.Disconnect()
		time.Sleep(time.Minute)
		assert.Subset(t, valuesOf(t, c), map[string]float64{"sotto_cluster_joined": 0, "sotto_cluster_losses_total": 1})
	})
}

func TestNATSMetrics(t *testing.T) {
	c := NewNATS(func() NATSStats {
		return NATSStats{Connected: true, SentNATS: 2, SentBus: 3, Received: 4, Rejected: 5, Dropped: 6}
	})
	assert.Equal(t, map[string]float64{
		"sotto_cluster_nats_connected": 1, "sotto_cluster_nats_sent_total": 2, "sotto_cluster_nats_fallbacks_total": 3,
		"sotto_cluster_nats_received_total": 4, "sotto_cluster_nats_rejected_total": 5, "sotto_cluster_nats_dropped_total": 6,
	}, valuesOf(t, c))
}
