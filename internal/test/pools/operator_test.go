package pools

import (
	"context"
	"math"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/relay/admin"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/metrics"
)

// fillEachState leaves four finished jobs, a dead one, two postponed ones, one that has run for a minute, and three
// that wait. All of these jobs go to a worker at the first node.
func (w *world) fillEachState() {
	w.worker(func(ctx context.Context, job *client.Letter) error {
		switch strings.TrimRight(job.Text(), "0123456789") {
		case "dead":
			return client.RetryAfter(0)
		case "postponed":
			return client.RetryAfter(time.Hour)
		case "running":
			return hang(ctx, job)
		}
		return nil
	}, client.MaxAttempts(2))
	producer := w.producer()
	w.send(producer, append(numbered("finished", 4), "dead", "postponed0", "postponed1")...)
	time.Sleep(time.Second)
	w.send(producer, "running")
	time.Sleep(time.Minute)
	w.send(producer, numbered("waiting", 3)...)
	synctest.Wait()
}

func TestMetricsCountJobs(t *testing.T) {
	inBoth(t, func(w *world) {
		w.fillEachState()
		registry := prometheus.NewPedanticRegistry()
		registry.MustRegister(metrics.NewPools(w.server()))
		families, err := registry.Gather()
		require.NoError(w, err)
		values := make(map[string]int)
		for _, family := range families {
			for _, m := range family.Metric {
				name := strings.TrimPrefix(family.GetName(), "sotto_pool_")
				for _, label := range m.Label {
					name += " " + label.GetValue()
				}
				values[name] = int(math.Round(m.GetGauge().GetValue() + m.GetCounter().GetValue()))
			}
		}
		assert.Equal(w, map[string]int{
			"workers": 1, "jobs waiting": 3, "jobs postponed": 2, "jobs running": 1, "oldest_running_seconds": 60,
			"failed_attempts_total": 3, "buried_total": 1, "dead_jobs": 1,
		}, values)
	})
}

func TestJobsCountAsWaitingWithoutWorkers(t *testing.T) {
	inBoth(t, func(w *world) {
		require.NoError(w, w.worker(succeed).Close())
		w.send(w.producer(), numbered("job", 3)...)
		assert.Equal(w, relay.PoolStats{Waiting: 3}, w.stats(0))

		ordinary := w.connect(client.Config{Identity: w.pool})
		assert.Zero(w, w.stats(0), "they are no jobs now")
		require.NoError(w, ordinary.Close())

		w.clients = 0
		w.worker(hang)
		assert.Equal(w, relay.PoolStats{Workers: 1, Waiting: 2, Running: 1}, w.stats(0))
	})
}

func TestOperatorCountsAndPurgesJobs(t *testing.T) {
	purges := map[string]func(*world, *admin.Admin) int{
		"by key": func(w *world, a *admin.Admin) int {
			n, err := a.Purge(w.Context(), relay.KeyAddress(w.pool.Public()))
			require.NoError(w, err)
			return n
		},
		"by age": func(w *world, a *admin.Admin) int {
			time.Sleep(time.Second)
			freed, err := a.PurgeOld(w.Context(), admin.AgeFilter{Before: time.Now()})
			require.NoError(w, err)
			return freed.Count
		},
	}
	for name, purge := range purges {
		t.Run(name, func(t *testing.T) {
			inBoth(t, func(w *world) {
				w.fillEachState()
				a := w.nodes[len(w.nodes)-1].Load().Admin()
				sample, err := a.Sample(w.Context())
				require.NoError(w, err)
				assert.Equal(w, 7, sample.Stored)

				assert.Equal(w, 7, purge(w, a))
				for _, realm := range []relay.Realm{relay.RealmBrep, relay.RealmDead, relay.RealmFinished} {
					assert.Zero(w, w.stored(realm), realm)
				}
				w.ran()
				w.worker(succeed)
				time.Sleep(2 * time.Hour)
				assert.Empty(w, w.ran())
				assert.Zero(w, w.items("pool-jobs"))
				assert.Zero(w, w.stats(0).Waiting+w.stats(0).Postponed)
			})
		})
	}
}
