package storage

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/inbox/disk"
	"github.com/sotto-relay/sotto/internal/testenv/pgtest"
)

// BenchmarkStore runs each workload on inbox/disk and on PostgreSQL, both with fsync and 1 KiB
// messages, and reports the two rates and their ratio. Use a fixed count, such as -benchtime 50000x.
func BenchmarkStore(b *testing.B) {
	server := pgtest.New(b, &pgtest.Options{Fsync: true})
	for _, w := range []struct {
		name     string
		analyzed bool // the planner has seen the tables while they were empty
		run      func(*testing.B, inbox.Store) time.Duration
	}{
		{"put/64 writers", false, func(b *testing.B, s inbox.Store) time.Duration { return putAll(b, s, 64, 100_000) }},
		{"put/1 writer", false, func(b *testing.B, s inbox.Store) time.Duration { return putAll(b, s, 1, 100_000) }},
		{"put/1 recipient", false, func(b *testing.B, s inbox.Store) time.Duration { return putAll(b, s, 64, 1) }},
		{"put/1 recipient analyzed", true, func(b *testing.B, s inbox.Store) time.Duration { return putAll(b, s, 64, 1) }},
		{"backlog/64 recipients", false, func(b *testing.B, s inbox.Store) time.Duration { return drainAll(b, s, 64) }},
		{"backlog/1 recipient", false, func(b *testing.B, s inbox.Store) time.Duration { return drainAll(b, s, 1) }},
		{"backlog/1 recipient analyzed", true, func(b *testing.B, s inbox.Store) time.Duration { return drainAll(b, s, 1) }},
		{"empty inboxes", false, checkAll},
	} {
		b.Run(w.name, func(b *testing.B) {
			local, err := disk.Open(b.TempDir(), nil)
			require.NoError(b, err)
			onDisk := w.run(b, local.Inbox())
			require.NoError(b, local.Close())

			db := openDatabase(b, server.URL(), pgtest.Schema())
			db.join(b)
			if w.analyzed {
				_, err := db.connect(b).Exec(b.Context(), "VACUUM ANALYZE inboxes, entries")
				require.NoError(b, err)
			}
			took := w.run(b, db.Inbox())
			b.ReportMetric(float64(took)/float64(b.N), "ns/op")
			b.ReportMetric(float64(b.N)/took.Seconds(), "postgres/s")
			b.ReportMetric(float64(b.N)/onDisk.Seconds(), "disk/s")
			b.ReportMetric(float64(onDisk)/float64(took), "ratio")
		})
	}
}

func putAll(b *testing.B, s inbox.Store, writers, recipients int) time.Duration {
	data := []byte(noise(1024))
	q := inbox.Quota{Messages: 1 << 20, Bytes: 1 << 30, PerSender: 1 << 20, SenderBytes: 1 << 30}
	return timed(writers, b.N, func(i int) {
		now := time.Now()
		e := &inbox.Entry{To: numbered(rand.IntN(recipients)), From: numbered(i % 64), Data: data, Stored: now, Expires: now.Add(time.Hour)}
		binary.BigEndian.PutUint64(e.ID[:], rand.Uint64())
		if err := putOne(s, e, q).Err; err != nil {
			b.Error(err)
		}
	})
}

// drainAll reads a backlog and deletes it, 256 entries at a time.
func drainAll(b *testing.B, s inbox.Store, recipients int) time.Duration {
	putAll(b, s, 512, recipients)
	var deleted atomic.Int64
	took := timed(recipients, recipients, func(i int) {
		var seqs []uint64
		flush := func() {
			n, err := s.Delete(b.Context(), numbered(i), seqs...)
			if err != nil {
				b.Error(err)
			}
			deleted.Add(int64(n))
			seqs = seqs[:0]
		}
		for e, err := range s.Entries(b.Context(), numbered(i), 0) {
			if err != nil {
				b.Error(err)
				return
			}
			if seqs = append(seqs, e.Seq); len(seqs) == 256 {
				flush()
			}
		}
		flush()
	})
	require.EqualValues(b, b.N, deleted.Load())
	return took
}

// checkAll looks into empty inboxes, as a node does after another has failed.
func checkAll(b *testing.B, s inbox.Store) time.Duration {
	return timed(min(b.N, 10_000), b.N, func(i int) {
		for _, err := range s.Entries(b.Context(), numbered(i), 0) {
			b.Error("an entry or an error:", err)
		}
	})
}

func numbered(n int) inbox.Address { return inbox.Address{Name: fmt.Sprintf("%032d", n)} }

// timed calls step for 0 to n-1 on several goroutines.
func timed(workers, n int, step func(i int)) time.Duration {
	var next atomic.Int64
	var wg sync.WaitGroup
	start := time.Now()
	for range workers {
		wg.Go(func() {
			for i := int(next.Add(1)); i <= n; i = int(next.Add(1)) {
				step(i - 1)
			}
		})
	}
	wg.Wait()
	return time.Since(start)
}
