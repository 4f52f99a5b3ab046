package sqlitestore

import (
	"crypto/rand"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/inbox/disk"
)

// BenchmarkEnqueue compares the rates of durable puts of this store and of package disk, which take turns on the
// disk of TMPDIR. An iteration is 10,000 puts into each.
func BenchmarkEnqueue(b *testing.B) {
	const puts = 10_000
	example := open(b, b.TempDir(), nil)
	ours, err := disk.Open(b.TempDir(), nil)
	require.NoError(b, err)
	defer ours.Close()

	var exampleTime, diskTime time.Duration
	for b.Loop() {
		exampleTime += enqueue(b, example.Inbox(), puts)
		diskTime += enqueue(b, ours.Inbox(), puts)
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(float64(b.N*puts)/exampleTime.Seconds(), "sqlite-puts/s")
	b.ReportMetric(float64(b.N*puts)/diskTime.Seconds(), "disk-puts/s")
	b.ReportMetric(diskTime.Seconds()/exampleTime.Seconds(), "sqlite/disk")
}

// enqueue has 64 senders put 1 KiB for one of 1,000 recipients at a time, with the default quota of brep.
func enqueue(b *testing.B, s inbox.Store, puts int64) time.Duration {
	address := func(n int64) inbox.Address { return inbox.Address{Realm: 1, Name: fmt.Sprintf("%032d", n)} }
	quota := inbox.Quota{Messages: 10_000, Bytes: 64 << 20, PerSender: 1000, SenderBytes: 32 << 20}
	var begun atomic.Int64
	var senders sync.WaitGroup
	start := time.Now()
	for sender := range int64(64) {
		senders.Go(func() {
			e := &inbox.Entry{From: address(sender), Data: make([]byte, 1<<10)}
			_, _ = rand.Read(e.Data)
			for n := begun.Add(1); n <= puts; n = begun.Add(1) {
				_, _ = rand.Read(e.ID[:])
				e.To, e.Stored = address(n*387%1000), time.Now() // neighbors in time are not neighbors in an index
				e.Expires = e.Stored.Add(7 * 24 * time.Hour)
				if r := putAndWait(s, e, quota); r.Err != nil {
					b.Error(r.Err)
					return
				}
			}
		})
	}
	senders.Wait()
	return time.Since(start)
}
