//go:build long

package relay

import (
	"flag"
	"fmt"
	"runtime"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox/disk"
)

var backlogSize = flag.Int("backlog", 5000, "messages of 1 KiB in TestBacklogOnDisk; the full size is 100000")

// liveHeap returns the size of the reachable heap once the bubble is idle.
func liveHeap() int64 {
	synctest.Wait()
	runtime.GC()
	runtime.GC() // empties the pools
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// TestBacklogOnDisk: messages for a recipient who is offline, or connected but not reading,
// go to the disk. They are flushed in order, and the flush takes the same small amount of
// memory however many there are.
func TestBacklogOnDisk(t *testing.T) {
	const maxGrowth = 2 << 20
	n := *backlogSize
	for _, tt := range []struct {
		name      string
		connected bool
		limits    Limits
	}{
		{"offline", false, Limits{OutboxMessages: 1 << 30, OutboxBytes: 1 << 30}}, // leaves FlushBytes as the only bound
		{"slow", true, Limits{OutboxMessages: 100}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				// Without cgo, Pebble's cache is on the heap.
				db, err := disk.Open(t.TempDir(), &disk.Options{CacheBytes: 1})
				require.NoError(t, err)
				t.Cleanup(func() { assert.NoError(t, db.Close()) })
				b := newBench(t, &Server{Inbox: db.Inbox(), State: db.State(), Limits: tt.limits}, words{})
				login := func() peer {
					p := b.dial(1)
					p.say("claim bob")
					p.expect("welcome")
					return p
				}
				var bob peer
				if tt.connected {
					bob = login()
				}
				alice := b.as("alice")
				go func() { // discards the receipts
					for err := error(nil); err == nil; {
						_, _, err = alice.Read()
					}
				}()
				for i := range n {
					alice.say("send bob %01024d", i)
					if i%50 == 0 {
						synctest.Wait()
					}
				}
				base := liveHeap()
				stored, _, err := db.Inbox().Totals(t.Context())
				require.NoError(t, err)
				require.InDelta(t, n, stored, 200)

				if !tt.connected {
					bob = login()
				}
				var growth int64
				for i := range n {
					if i%(n/5+1) == 0 {
						growth = max(growth, liveHeap()-base)
					}
					bob.expect(fmt.Sprintf("alice %01024d", i))
				}
				t.Logf("%d messages: heap of %d KiB, and up to %d KiB more during the flush", n, base>>10, growth>>10)
				assert.Less(t, growth, int64(maxGrowth))
				synctest.Wait()
				st := b.balance()
				assert.EqualValues(t, n, st.Delivered)
				assert.Zero(t, st.Held)
			})
		})
	}
}
