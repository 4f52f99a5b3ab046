//go:build long || medium

package scenario

import (
	"context"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay/client"
	"github.com/sotto-relay/sotto/relay/relaytest"
)

// TestDurableJobsWaitForAnAbsentWorker offers more jobs than the default quota over a slow link, and with -long 20,000.
func TestDurableJobsWaitForAnAbsentWorker(t *testing.T) {
	testenv.Long(t)
	total := 20_000
	if testenv.Quick() {
		total = 1_100
	}
	eachLayout(t, func(l *layout) {
		if testenv.Quick() && l.Name() != t.Name()+"/relay" {
			l.Skip("needs -long")
		}
		link := relaytest.NewNetwork(l, testenv.Seed(l))
		delay := relaytest.Faults{Delay: 20 * time.Millisecond}
		link.Set(delay, delay)
		producer := l.connect(link.Dialer(l.near), client.Config{Identity: producerID, Store: inbox.NewMemoryState(nil), Durable: true})
		var jobs []client.Outgoing
		for i := range total {
			jobs = append(jobs, client.Outgoing{To: workerID.Public(), Content: client.Text(strconv.Itoa(i))})
		}
		go func() {
			_, err := producer.SendBatch(l.Context(), jobs)
			assert.NoError(l, err)
		}()
		time.Sleep(time.Hour)

		worker := l.connect(l.far, client.Config{Identity: workerID})
		ctx, cancel := context.WithTimeout(l.Context(), time.Hour)
		defer cancel()
		start, done := time.Now(), 0
		for job, err := range worker.Messages(ctx) {
			require.NoError(l, err)
			require.Equal(l, strconv.Itoa(done), job.Text())
			done++
			if done == total {
				break
			}
		}
		l.Logf("%d jobs in %v", total, time.Since(start))
		require.NoError(l, producer.Flush(ctx))
		require.Empty(l, l.read(worker))
	})
}
