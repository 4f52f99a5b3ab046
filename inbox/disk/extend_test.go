package disk

import (
	"fmt"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/expiry"
	"github.com/sotto-relay/sotto/internal/testenv/storetest"
)

func extendAll(t *testing.T, db *DB) {
	require.NoError(t, store{db}.Extend(ctx, true, true, time.Now().Add(expiry.Lasting/2)))
}

// purgeAll waits until the store trusts its clock.
func purgeAll(t *testing.T, db *DB) {
	time.Sleep(doubtTime)
	_, err := db.Inbox().Purge(ctx, 1<<20, nil)
	require.NoError(t, err)
}

func TestExtend(t *testing.T) {
	for _, c := range []struct{ letters, logs bool }{{true, true}, {true, false}, {false, true}} {
		t.Run(fmt.Sprintf("%+v", c), func(t *testing.T) {
			fs := vfs.NewMem()
			runAt(t, fs, 0, func(t *testing.T, db *DB) { storetest.PutBrief(t, db.Inbox(), time.Now()) })
			runAt(t, fs, 80*day, func(t *testing.T, db *DB) {
				require.NoError(t, store{db}.Extend(ctx, c.letters, c.logs, time.Now().Add(expiry.Lasting/2)))
				time.Sleep(20 * day)
				storetest.CheckExtended(t, db.Inbox(), c.letters, c.logs)
			})
			runAt(t, fs, 445*day, func(t *testing.T, db *DB) {
				purgeAll(t, db)
				want := storetest.CheckExtended(t, db.Inbox(), c.letters, c.logs)
				exported := 0
				require.NoError(t, db.Export(ctx, func(e *inbox.Entry, _ bool) error {
					assert.Greater(t, time.Until(e.Expires), expiry.Lasting/2)
					exported++
					return nil
				}, nil))
				assert.Equal(t, want, exported)
			})
			runAt(t, fs, 101*365*day, func(t *testing.T, db *DB) {
				purgeAll(t, db)
				n, _ := db.catalog.sum()
				assert.Zero(t, n)
			})
		})
	}
}

// An operator sets a short lifetime after the logs have been extended.
func TestBriefEntriesAfterExtension(t *testing.T) {
	fs := vfs.NewMem()
	runAt(t, fs, 0, func(t *testing.T, db *DB) {
		appendNumbered(t, db, feed, 0, 2, time.Now().Add(90*day))
		appendNumbered(t, db, feed, 2, 4, time.Now().Add(5*day)) // these are early
		extendAll(t, db)
	})
	runAt(t, fs, day, func(t *testing.T, db *DB) { appendNumbered(t, db, feed, 4, 6, time.Now().Add(day)) })
	runAt(t, fs, 100*day, func(t *testing.T, db *DB) {
		purgeAll(t, db)
		assert.Len(t, entriesOf(t, db, feed), 4)
		n, _ := db.catalog.sum()
		assert.Equal(t, 4, n)
	})
}

func TestExtendOnFullDisk(t *testing.T) {
	mem := vfs.NewMem()
	runAt(t, mem, 0, func(t *testing.T, db *DB) { storetest.PutBrief(t, db.Inbox(), time.Now()) })
	disk := newSized(mem, 1<<30)
	disk.leaveFree(0)
	runAt(t, disk, 100*day, func(t *testing.T, db *DB) {
		extendAll(t, db)
		storetest.CheckExtended(t, db.Inbox(), true, true)
		disk.leaveFree(1 << 29)
		time.Sleep(time.Minute)
		extendAll(t, db)
	})
	runAt(t, mem, 445*day, func(t *testing.T, db *DB) {
		purgeAll(t, db)
		storetest.CheckExtended(t, db.Inbox(), true, true)
	})
}

func TestExtendContinuesAfterCrash(t *testing.T) {
	const count = 3 * extendBatch
	mem := newCrashable()
	var crashed *vfs.MemFS
	runAt(t, mem, 0, func(t *testing.T, db *DB) {
		for range count {
			e := storetest.BriefLetter(time.Now(), 10)
			require.NoError(t, putEntry(db, e, inbox.Quota{}).Err)
		}
		until := newStamp(time.Now().Add(expiry.Lasting))
		all := db.catalog.selectRecords(func(*record) bool { return true })
		_, err := db.extendRecords(ctx, all[:extendBatch], until)
		require.NoError(t, err)
		crashed = mem.CrashClone(vfs.CrashCloneCfg{})
	})
	runAt(t, crashed, 100*day, func(t *testing.T, db *DB) {
		assert.Len(t, entriesOf(t, db, storetest.LetterInbox), extendBatch)
		extendAll(t, db)
		assert.Len(t, entriesOf(t, db, storetest.LetterInbox), count)
	})
}

func BenchmarkExtend(b *testing.B) {
	db, err := Open(b.TempDir(), nil)
	require.NoError(b, err)
	defer db.Close()
	storetest.BenchmarkExtend(b, db.Inbox())
}
