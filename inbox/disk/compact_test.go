package disk

import (
	"sync"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
)

// A backlog that only grows is rewritten once, when it leaves level 0. From there on its
// tables are moved.
func TestBacklogIsRewrittenOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const flushes, perFlush = 32, 256
		db := reopen(t, &Options{FS: vfs.NewMem(), Reserve: 2 << 20}) // tables of 64 KiB
		defer db.Close()
		e := &inbox.Entry{To: inbox.Address{Realm: 1, Name: "bob"}, Data: make([]byte, inlineMax)}
		for range flushes {
			var puts sync.WaitGroup
			puts.Add(perFlush)
			for range perFlush {
				db.Inbox().Put(ctx, e, inbox.Quota{}, func(r inbox.Result) {
					assert.NoError(t, r.Err)
					puts.Done()
				})
			}
			puts.Wait()
			require.NoError(t, db.pebble.Flush())
			synctest.Wait()
		}
		total := db.pebble.Metrics().Total()
		assert.NotZero(t, total.TableBytesMoved)
		assert.Less(t, float64(total.TableBytesCompacted)/float64(total.TablesSize), 1.25)
	})
}
