//go:build long

package storage

import (
	"flag"
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox/disk"
	"github.com/sotto-relay/sotto/internal/brepclient"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/relay"
	"github.com/sotto-relay/sotto/transport/pipe"
)

var backlogSize = flag.Int("backlog", 5000, "messages of 1 KiB in TestBacklogOnDisk; the full size is 100000")

// TestBacklogOnDisk: messages for a recipient who is offline, or connected but not reading,
// go to the disk. They are flushed in order, and the flush takes the same small amount of
// memory however many there are.
func TestBacklogOnDisk(t *testing.T) {
	const maxGrowth = 2 << 20
	n := *backlogSize
	for _, tt := range []struct {
		name      string
		connected bool
		limits    relay.Limits
	}{
		{"offline", false, relay.Limits{OutboxMessages: 1 << 30, OutboxBytes: 1 << 30}}, // leaves FlushBytes as the only bound
		{"slow", true, relay.Limits{OutboxMessages: 100}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				// Without cgo, Pebble's cache is on the heap.
				db, err := disk.Open(t.TempDir(), &disk.Options{CacheBytes: 1})
				require.NoError(t, err)
				t.Cleanup(func() { assert.NoError(t, db.Close()) })
				r := newRig(t, func(r *rig) {
					r.bubbled = true
					r.server.Inbox, r.server.State = db.Inbox(), db.State()
					r.server.Limits = tt.limits
					r.server.Limits.Unmetered = true
					r.server.Limits.Dialects = map[string]relay.DialectLimits{
						"brep": {InboxMessages: n, InboxBytes: 1 << 30, InboxPerSender: n, InboxSenderBytes: 1 << 30},
					}
				})
				recipient := testenv.NumberedIdentity(2)
				login := func() *peer {
					near, far := pipe.Options{Messages: 1}.New()
					r.server.Speak(r).HandleConn(far)
					options := &brepclient.ClientOptions{Identity: recipient}
					c, err := brepclient.Connect(t.Context(), near, options)
					require.NoError(t, err)
					return &peer{Client: c, t: t, id: recipient}
				}
				var bob *peer
				if tt.connected {
					bob = login()
				}
				alice := r.login(testenv.NumberedIdentity(1))
				for i := range n {
					alice.data(recipient, fmt.Sprintf("%01024d", i))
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
				var growth int
				for i := range n {
					if i%(n/5+1) == 0 {
						growth = max(growth, liveHeap()-base)
					}
					require.Equal(t, fmt.Sprintf("%01024d", i), bob.text())
				}
				go bob.Receive() // This acknowledges the last message.
				t.Logf("%d messages: heap of %d KiB, and up to %d KiB more during the flush", n, base>>10, growth>>10)
				assert.Less(t, growth, maxGrowth)
				synctest.Wait()
				st := r.server.Stats()
				assert.EqualValues(t, n, st.Accepted+st.Found)
				assert.Zero(t, st.Expired+st.Dropped)
				assert.EqualValues(t, n, st.Delivered)
				assert.Zero(t, st.Held)
			})
		})
	}
}
