package disk

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
	"github.com/sotto-relay/sotto/internal/testenv/race"
)

// leaveFree acts as another program that takes all the space but n bytes.
func (s *sized) leaveFree(n int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.used = s.size - n
}

func TestOpenOnFullDisk(t *testing.T) {
	testenv.Long(t)
	large := strings.Repeat("x", 3<<20)
	rooms := []int64{0, 100, 2 << 20} // each too little to turn the log into tables
	if race.Enabled {
		rooms = rooms[2:]
	}
	for _, free := range rooms {
		synctest.Test(t, func(t *testing.T) {
			mem := newCrashable()
			db := reopen(t, &Options{FS: mem, tune: quiet})
			first := putTo(db, bob, "first", inbox.Quota{})
			require.NoError(t, db.State().Put(ctx, "b", "k", []byte("v")))
			for range 10 {
				require.NoError(t, putTo(db, alice, large[:300<<10], inbox.Quota{}).Err)
			}
			require.NoError(t, putTo(db, bob, "second", inbox.Quota{}).Err)
			crashed := mem.CrashClone(vfs.CrashCloneCfg{})
			require.NoError(t, db.Close())

			disk := newSized(crashed, 1<<30)
			disk.leaveFree(free)
			db = reopen(t, &Options{FS: disk})
			require.NoError(t, db.Close())
			db = reopen(t, &Options{FS: disk})
			assert.True(t, db.Full())
			assert.Equal(t, []string{"first", "second"}, held(t, db, bob))
			assert.ErrorIs(t, putTo(db, bob, "refused", inbox.Quota{}).Err, inbox.ErrStorageFull)
			assert.ErrorIs(t, db.State().Delete(ctx, "b", "k"), inbox.ErrStorageFull)
			assert.ErrorIs(t, db.Compact(ctx), inbox.ErrStorageFull)
			n, err := db.Inbox().Delete(ctx, bob, first.Seq)
			assert.ErrorIs(t, err, inbox.ErrStorageFull)
			assert.Equal(t, 1, n)
			time.Sleep(time.Minute)
			assert.Equal(t, []string{"second"}, held(t, db, bob))
			usage, _ := disk.GetDiskUsage("")
			assert.InDelta(t, free, usage.AvailBytes, 100_000, "failed attempts leave no tables behind")

			disk.leaveFree(1 << 29)
			time.Sleep(2 * reclaimEvery)
			assert.False(t, db.Full())
			after := reopen(t, &Options{FS: crashed.CrashClone(vfs.CrashCloneCfg{})})
			assert.Equal(t, []string{"second"}, held(t, after, bob), "the removal was written unprompted")
			assert.Len(t, held(t, after, alice), 10)
			require.NoError(t, after.Close())
			assert.NoError(t, putTo(db, bob, "third", inbox.Quota{}).Err)
			assert.NoError(t, db.State().Delete(ctx, "b", "k"))
			require.NoError(t, db.Close())
			db = reopen(t, &Options{FS: crashed})
			assert.Equal(t, []string{"second", "third"}, held(t, db, bob))
			assert.NoError(t, db.Close())
		})
	}
}

// Pebble blocks its caller when a few thousand writes wait, so they must be kept from it.
func TestManyRemovalsOnFullDisk(t *testing.T) {
	testenv.Medium(t)
	const count = 6000
	for _, freed := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			mem := vfs.NewMem()
			disk := newSized(mem, 1<<30)
			db := reopen(t, &Options{FS: disk, tune: quiet})
			results := make(chan inbox.Result, count)
			for range count {
				db.Inbox().Put(ctx, &inbox.Entry{To: bob, From: alice}, inbox.Quota{}, func(r inbox.Result) { results <- r })
			}
			synctest.Wait()
			require.NoError(t, putTo(db, alice, "kept", inbox.Quota{}).Err)
			require.NoError(t, db.Close()) // so that the next log is a new file
			db = reopen(t, &Options{FS: disk, tune: quiet})
			time.Sleep(time.Minute) // until Pebble has deleted its obsolete files, which frees space
			disk.leaveFree(0)
			for range count {
				n, err := db.Inbox().Delete(ctx, bob, (<-results).Seq)
				require.ErrorIs(t, err, inbox.ErrStorageFull)
				require.Equal(t, 1, n)
			}
			assert.ErrorIs(t, putTo(db, bob, "refused", inbox.Quota{}).Err, inbox.ErrStorageFull)

			want := count
			if freed {
				disk.leaveFree(1 << 29)
				want = 0
				assert.NoError(t, db.Close())
			} else {
				assert.ErrorIs(t, db.Close(), errDiskFull)
			}
			db = reopen(t, &Options{FS: mem, tune: quiet})
			assert.Len(t, held(t, db, bob), want)
			assert.Equal(t, []string{"kept"}, held(t, db, alice))
			assert.NoError(t, db.Close())
		})
	}
}
