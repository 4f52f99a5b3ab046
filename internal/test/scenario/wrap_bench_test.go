//go:build long || medium

package scenario

import (
	"context"
	"math"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/inbox/disk"
	"github.com/sotto-relay/sotto/relay"
)

// putAll stores entries of 1 KiB from 64 writers, each of which waits for the disk.
func putAll(b *testing.B, s inbox.Store, to inbox.Address) {
	var writers sync.WaitGroup
	data := make([]byte, 1<<10)
	for range 64 {
		writers.Go(func() {
			done := make(chan error, 1)
			for range 20 {
				s.Put(b.Context(), &inbox.Entry{To: to, Data: data}, inbox.Quota{}, func(r inbox.Result) { done <- r.Err })
				assert.NoError(b, <-done)
			}
		})
	}
	writers.Wait()
}

// readAll reads a log forwards, and its last page.
func readAll(b *testing.B, s inbox.Store, log inbox.Address) {
	for _, err := range s.Entries(b.Context(), log, 0) {
		if err != nil {
			b.Fatal(err)
		}
	}
	reader, _ := inbox.As[inbox.BackwardReader](s)
	_, _, err := reader.PageBefore(b.Context(), log, math.MaxUint64, 50, 128<<10)
	require.NoError(b, err)
}

// BenchmarkWrap reports the rate of the disk store behind a wrapper that counts calls, divided by its own.
func BenchmarkWrap(b *testing.B) {
	name := strings.Repeat("n", 32)
	log := inbox.Address{Realm: relay.RealmLog, Name: name}
	for _, w := range []struct {
		name string
		to   inbox.Address
		work func(*testing.B, inbox.Store, inbox.Address)
	}{{"enqueue", inbox.Address{Realm: relay.RealmBrep, Name: name}, putAll}, {"append", log, putAll}, {"read", log, readAll}} {
		b.Run(w.name, func(b *testing.B) {
			db, err := disk.Open(b.TempDir(), &disk.Options{Logger: quiet})
			require.NoError(b, err)
			defer db.Close()
			putAll(b, db.Inbox(), log)
			var calls atomic.Int64
			wrapped := inbox.Wrap(db.Inbox(), inbox.Hooks{Observe: func(context.Context, inbox.Call) { calls.Add(1) }})
			stores := []inbox.Store{db.Inbox(), wrapped}
			var ratios []float64
			for b.Loop() {
				var took [2]time.Duration
				for turn := range 2 {
					i, began := (turn+len(ratios))%2, time.Now()
					w.work(b, stores[i], w.to)
					took[i] = time.Since(began)
				}
				ratios = append(ratios, took[0].Seconds()/took[1].Seconds())
			}
			slices.Sort(ratios)
			b.ReportMetric(ratios[len(ratios)/2], "ratio")
		})
	}
}
