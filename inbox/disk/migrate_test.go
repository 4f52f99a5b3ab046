package disk

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
)

// A released is the contents of a store of version 1.
type released map[inbox.Address][]*inbox.Entry

// writeReleased writes a store of version 1 with a letter, a roster, and a feed that takes two steps to migrate.
func writeReleased(t *testing.T, fs vfs.FS) released {
	db := reopen(t, &Options{FS: fs, tune: quiet})
	entries := []*inbox.Entry{numbered(bob, 0), numbered(roster, 0)}
	for n := range migrateBatch + 100 {
		entries = append(entries, numbered(feed, n))
	}
	_, err := db.committer.run(ctx, func(g *group) {
		for _, e := range entries {
			p := db.newPut()
			p.encode(e)
			assert.NoError(t, p.applyToInbox(g, false))
		}
	})
	require.NoError(t, err)
	r := make(released)
	for _, to := range []inbox.Address{bob, roster, feed} {
		r[to] = entriesOf(t, db, to)
	}
	require.NoError(t, db.Close())
	require.Equal(t, versionFirst, versionOf(t, fs, "data"))
	return r
}

func (r released) check(t *testing.T, db *DB) {
	t.Helper()
	total := 0
	for to, want := range r {
		require.Equal(t, want, entriesOf(t, db, to))
		n, _, err := db.Inbox().Count(ctx, to)
		require.NoError(t, err)
		require.Equal(t, len(want), n)
		messages, err := db.Messages(ctx, to)
		require.NoError(t, err)
		require.Len(t, messages, n)
		require.Equal(t, want[0].Seq, messages[0].Seq)
		total += n
	}
	recipients, err := db.Recipients(ctx)
	require.NoError(t, err)
	require.Len(t, recipients, len(r))
	check, err := db.Check(ctx)
	require.NoError(t, err)
	require.Empty(t, check.Damaged)
	require.Equal(t, total, check.Messages)
}

// migrationCuts migrates a store, and returns what a power cut before some of the changes would have left.
func migrationCuts(t *testing.T, mem *crashable, begin, step int) []*vfs.MemFS {
	cuts := make(chan *vfs.MemFS, 10_000)
	fs := errorfs.Wrap(mem, changes(func(i int64, _ errorfs.Op) error {
		if int(i)%step == begin {
			cuts <- mem.CrashClone(vfs.CrashCloneCfg{UnsyncedDataPercent: int(i*29) % 101, RNG: rand.New(rand.NewPCG(uint64(i), 0))})
		}
		return nil
	}))
	require.NoError(t, reopen(t, &Options{FS: fs, tune: quiet}).Close())
	close(cuts)
	all := []*vfs.MemFS{mem.MemFS}
	for cut := range cuts {
		all = append(all, cut)
	}
	return all
}

func TestMigrationSurvivesPowerCut(t *testing.T) {
	testenv.Long(t)
	begin, step := sampleCases(t, 8)
	synctest.Test(t, func(t *testing.T) {
		mem := newCrashable()
		want := writeReleased(t, mem)
		for _, cut := range migrationCuts(t, mem, begin, step) {
			db := reopen(t, &Options{FS: cut, Quarantine: true, tune: quiet})
			assert.Nil(t, db.Rescued())
			assert.Empty(t, db.unmigrated())
			assert.Equal(t, versionLogs, versionOf(t, cut, "data"))
			want.check(t, db)
			res := putEntry(db, numbered(feed, 7), inbox.Quota{})
			assert.Equal(t, inbox.Result{Seq: want[feed][7].Seq, Repeat: true}, res)
			require.NoError(t, db.Close())
		}
	})
}

func TestInspectingABackupDoesNotConvertIt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem := vfs.NewMem()
		want := writeReleased(t, mem)
		db := reopen(t, &Options{FS: mem, Existing: true, tune: quiet})
		defer db.Close()
		want.check(t, db)
		assert.Equal(t, versionFirst, versionOf(t, mem, "data"))
		require.NoError(t, putTo(db, feed, "new", inbox.Quota{}).Err)
		assert.Empty(t, db.unmigrated())
	})
}

func TestMigrationWaitsForRoom(t *testing.T) {
	const reserve = 8 << 20
	for _, free := range []int64{0, reserve - 1} {
		synctest.Test(t, func(t *testing.T) {
			mem := vfs.NewMem()
			want := writeReleased(t, mem)
			disk := newSized(mem, 1<<30)
			disk.leaveFree(free)
			db := reopen(t, &Options{FS: disk, Reserve: reserve})
			defer db.Close()
			want.check(t, db)
			assert.Equal(t, versionFirst, versionOf(t, mem, "data"))
			if free > 0 {
				require.NoError(t, supersede(db, roster, "removal", true))
				want[roster] = entriesOf(t, db, roster)
			}

			var read []*inbox.Entry
			for e, err := range db.Inbox().Entries(ctx, feed, 0) {
				require.NoError(t, err)
				if read = append(read, e); len(read) == 10 {
					disk.leaveFree(1 << 29)
					time.Sleep(3 * reclaimEvery)
				}
			}
			assert.Equal(t, want[feed], read, "the migration has overtaken the reader")
			assert.Empty(t, db.unmigrated())
			want.check(t, db)
		})
	}
}

// halfMigrated returns a store whose migration has stopped in the middle of the feed, for lack of room.
func halfMigrated(t *testing.T) (*DB, *vfs.MemFS, released) {
	mem := vfs.NewMem()
	want := writeReleased(t, mem)
	db := reopen(t, &Options{FS: fullDisk{mem}, tune: quiet})
	id, _ := logOf(feed)
	_, err := db.committer.run(ctx, func(g *group) {
		assert.NoError(t, db.upgrade())
		records, _ := db.catalog.oldest(feed, 100)
		for _, rec := range records {
			assert.NoError(t, db.migrateEntry(g, id, rec))
		}
		want.checkReads(t, db) // before Pebble has the change
	})
	require.NoError(t, err)
	require.NoError(t, db.Close())
	return reopen(t, &db.o), mem, want
}

func (r released) checkReads(t *testing.T, db *DB) {
	for to, want := range r {
		assert.Equal(t, want, entriesOf(t, db, to))
		assert.Equal(t, want, pagedBackwards(t, db, to, 1000))
	}
}

// A fullDisk reports too little free space for anything new, but accepts writes.
type fullDisk struct{ vfs.FS }

func (fullDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: 120 << 20, TotalBytes: 1 << 40}, nil
}

func TestHalfMigratedLog(t *testing.T) {
	testenv.Medium(t)
	for _, rescue := range []bool{false, true} {
		t.Run(fmt.Sprint("rescue=", rescue), func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				db, mem, want := halfMigrated(t)
				want.check(t, db)
				assert.Equal(t, errMigrating, putTo(db, feed, "", inbox.Quota{Messages: 5, DropOldest: true}).Err)
				n, err := db.Inbox().Delete(ctx, feed, want[feed][0].Seq, want[feed][len(want[feed])-1].Seq)
				require.NoError(t, err)
				assert.Equal(t, 2, n)
				want[feed] = want[feed][1 : len(want[feed])-1]
				require.NoError(t, db.Close())

				if rescue {
					require.NoError(t, writeFile(mem, "data", markerName, []byte("damaged")))
				}
				db = reopen(t, &Options{FS: mem, Quarantine: true, tune: quiet})
				defer db.Close()
				assert.Empty(t, db.unmigrated())
				want.check(t, db)
			})
		})
	}
}
