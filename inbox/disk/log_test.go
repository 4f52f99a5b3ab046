package disk

import (
	"bytes"
	"fmt"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
)

func logNamed(name string) inbox.Address {
	return inbox.Address{Realm: logRealm, Name: fmt.Sprintf("%-32s", name)}
}

var (
	feed   = logNamed("feed")
	roster = logNamed("roster")

	replace = inbox.Quota{Messages: 1, DropOldest: true}
)

// numbered returns the nth entry of a log. Every 50th has external data.
func numbered(to inbox.Address, n int) *inbox.Entry {
	e := &inbox.Entry{To: to, From: alice, ID: inbox.ID{1, byte(n), byte(n >> 8), byte(n >> 16)}, Data: fmt.Appendf(nil, "entry %05d.", n)}
	if n%50 == 49 {
		e.Data = append(e.Data, make([]byte, inlineMax)...)
	}
	return e
}

func putEntry(db *DB, e *inbox.Entry, q inbox.Quota) inbox.Result {
	done := make(chan inbox.Result, 1)
	db.Inbox().Put(ctx, e, q, func(r inbox.Result) { done <- r })
	return <-done
}

// appendNumbered stores the entries from one number up to another.
func appendNumbered(t *testing.T, db *DB, to inbox.Address, from, end int, expires time.Time) {
	var wg sync.WaitGroup
	for n := from; n < end; n++ {
		e := numbered(to, n)
		e.Expires = expires
		wg.Add(1)
		db.Inbox().Put(ctx, e, inbox.Quota{}, func(r inbox.Result) {
			assert.NoError(t, r.Err)
			wg.Done()
		})
	}
	wg.Wait()
}

func entriesOf(t *testing.T, db *DB, to inbox.Address) (list []*inbox.Entry) {
	t.Helper()
	for e, err := range db.Inbox().Entries(ctx, to, 0) {
		require.NoError(t, err)
		list = append(list, e)
	}
	return list
}

func versionOf(t *testing.T, fs vfs.FS, dir string) int {
	m, err := readMarker(fs, dir)
	require.NoError(t, err)
	return m.version
}

func TestVersionRisesWithFirstLog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := openMem(t)
		o := db.o
		require.NoError(t, putTo(db, bob, "letter", inbox.Quota{}).Err)
		require.Error(t, putTo(db, feed, "refused", inbox.Quota{Bytes: 1}).Err)
		require.NoError(t, db.Backup(ctx, "before"))
		require.NoError(t, db.Close())
		require.NoError(t, writeFile(o.FS, "data", markerName, []byte("damaged")))
		o.Quarantine = true
		db = reopen(t, &o)
		defer db.Close()
		assert.Equal(t, versionFirst, versionOf(t, o.FS, "data"))
		assert.Equal(t, versionFirst, versionOf(t, o.FS, "before"))

		require.NoError(t, putTo(db, feed, "entry", inbox.Quota{}).Err)
		require.NoError(t, db.Backup(ctx, "after"))
		assert.Equal(t, versionLogs, versionOf(t, o.FS, "data"))
		assert.Equal(t, versionLogs, versionOf(t, o.FS, "after"))
		backup, err := Open("after", &o)
		require.NoError(t, err)
		defer backup.Close()
		assert.Equal(t, []string{"entry"}, held(t, backup, feed))
	})
}

func TestLogCountsAsOneMessage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := reopen(t, &Options{FS: vfs.NewMem(), MaxMessages: 4, tune: quiet})
		defer db.Close()
		appendNumbered(t, db, feed, 0, 100, time.Time{})
		require.NoError(t, putTo(db, roster, "first", inbox.Quota{}).Err)
		assert.Equal(t, inbox.ErrStorageFull, putTo(db, logNamed("third"), "", inbox.Quota{}).Err)
		logs, limit := db.Inbox().(store).Logs()
		assert.Equal(t, [2]int{2, 2}, [2]int{logs, limit})
		require.NoError(t, putTo(db, bob, "", inbox.Quota{}).Err)
		assert.False(t, db.Full())
		require.NoError(t, putTo(db, bob, "", inbox.Quota{}).Err)
		assert.Equal(t, inbox.ErrStorageFull, putTo(db, bob, "", inbox.Quota{}).Err)
		appendNumbered(t, db, feed, 100, 200, time.Time{})
		assert.NoError(t, putTo(db, roster, "second", replace).Err)

		n, err := db.Remove(ctx, feed)
		require.NoError(t, err)
		assert.Equal(t, 200, n)
		assert.NoError(t, putTo(db, logNamed("third"), "", inbox.Quota{}).Err)
	})
}

func TestLogLeavesNothingBehind(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := openMem(t)
		defer db.Close()
		appendNumbered(t, db, feed, 0, 200, time.Now().Add(time.Hour))
		appendNumbered(t, db, feed, 200, 400, time.Now().Add(time.Minute))
		synctest.Wait()
		assert.Empty(t, db.catalog.logs.byID[logID([]byte(feed.Name))].added, "no entry is in memory")
		for _, wait := range []time.Duration{time.Minute, time.Hour} {
			time.Sleep(wait)
			n, err := db.Inbox().Purge(ctx, 1000, nil)
			require.NoError(t, err)
			assert.Equal(t, 200, n)
		}
		for _, space := range []byte{dataSpace, headSpace, idSpace, logSpace, earlySpace} {
			assert.NoError(t, db.engine.scan([]byte{space}, visitor{use: func(key, _ []byte) error { return fmt.Errorf("found %q", key) }}))
		}
		assert.Zero(t, db.catalog.used)
	})
}

// Each append looks up its ID, which would otherwise read several blocks from the disk.
func TestCacheHasRoomBesideRecentWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := reopen(t, &Options{FS: vfs.NewMem(), CacheBytes: 128 << 10})
		defer db.Close()
		appendNumbered(t, db, feed, 0, 10, time.Time{})
		require.NoError(t, db.Compact(ctx))
		appendNumbered(t, db, feed, 0, 10, time.Time{})
		assert.Positive(t, db.engine.pebble.Metrics().BlockCache.Hits)
	})
}

// A put removes only some of many expired entries, but none of the others counts.
func TestPutAfterMuchHasExpired(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := openMem(t)
		defer db.Close()
		appendNumbered(t, db, feed, 0, 10*purgeBatch, time.Now().Add(time.Minute))
		time.Sleep(time.Minute)
		res := putEntry(db, numbered(feed, 5*purgeBatch), inbox.Quota{})
		assert.False(t, res.Repeat)
		assert.Len(t, res.Expired, purgeBatch+1)
		assert.NoError(t, putTo(db, feed, "fits", inbox.Quota{Messages: 2}).Err)
		assert.Len(t, held(t, db, feed), 2)
	})
}

// supersede replaces the entries of a log as the relay does with a roster.
func supersede(db *DB, to inbox.Address, data string, urgent bool) error {
	done := make(chan inbox.Result, 1)
	store{db}.PutReplacement(ctx, &inbox.Entry{To: to, From: alice, Data: []byte(data)}, urgent, func(r inbox.Result) { done <- r })
	r := <-done
	for e, err := range db.Inbox().Entries(ctx, to, 0) {
		if r.Err == nil && err == nil && e.Seq < r.Seq {
			_, r.Err = db.Inbox().Delete(ctx, to, e.Seq)
		}
	}
	return r.Err
}

func TestReplacementsInReserve(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const reserve = 8 << 20
		mem := vfs.NewMem()
		db := reopen(t, &Options{FS: mem, Reserve: reserve, tune: quiet})
		defer db.Close()
		appendNumbered(t, db, feed, 0, 3, time.Time{})
		require.NoError(t, putTo(db, roster, "", inbox.Quota{}).Err)
		rotate := inbox.Quota{Messages: 3, DropOldest: true}
		leave := func(free uint64) {
			mem.TestingSetDiskUsage(vfs.DiskUsage{AvailBytes: free, TotalBytes: 1 << 30})
			time.Sleep(measureEvery)
		}

		leave(reserve - 1)
		assert.Equal(t, inbox.ErrStorageFull, putTo(db, feed, "adds", inbox.Quota{}).Err)
		assert.Equal(t, inbox.ErrStorageFull, supersede(db, logNamed("new"), "", true))
		assert.Equal(t, inbox.ErrStorageFull, supersede(db, roster, strings.Repeat("x", 4097), true))
		assert.NoError(t, supersede(db, roster, strings.Repeat("x", 4096), false))
		assert.NoError(t, putTo(db, feed, "rotates", rotate).Err)

		leave(reserve * 7 / 10)
		assert.Equal(t, inbox.ErrStorageFull, putTo(db, feed, "rotates", rotate).Err)
		assert.NoError(t, supersede(db, roster, "renewal", false))

		leave(reserve * 6 / 10)
		assert.Equal(t, inbox.ErrStorageFull, supersede(db, roster, "renewal", false))
		assert.Equal(t, inbox.ErrStorageFull, putTo(db, feed, "keeps one entry", replace).Err)
		large := strings.Repeat("x", 4000)
		overdraw := func() (n int) {
			for ; supersede(db, roster, large, true) == nil; n++ {
				require.Less(t, n, 1000, "the overdraft is bounded")
			}
			return n
		}
		assert.InDelta(t, reserve/16/4000, overdraw(), 10)
		assert.NoError(t, db.State().Put(ctx, "b", "k", nil))
		assert.Equal(t, []string{large}, held(t, db, roster))

		leave(2 * reserve)
		assert.NoError(t, putTo(db, feed, "adds", inbox.Quota{}).Err)
		leave(0)
		assert.InDelta(t, reserve/16/4000, overdraw(), 10, "it is renewed when the disk has had room")
	})
}

func TestReplacementsBeyondMaxBytes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := openMem(t)
		appendNumbered(t, db, feed, 0, 1000, time.Time{})
		require.NoError(t, putTo(db, roster, "", inbox.Quota{}).Err)
		require.NoError(t, db.Close())
		db = reopen(t, &Options{FS: db.o.FS, MaxBytes: 1000, tune: quiet})
		defer db.Close()
		assert.Equal(t, inbox.ErrStorageFull, putTo(db, feed, "adds", inbox.Quota{}).Err)
		large, rotated := strings.Repeat("x", 4000), 0
		for putTo(db, feed, large, inbox.Quota{Messages: 1000, DropOldest: true}).Err == nil {
			rotated++
			require.Less(t, rotated, 1000, "the growth is bounded")
		}
		assert.InDelta(t, 1<<20/4000, rotated, 10)
		assert.NoError(t, putTo(db, feed, "", inbox.Quota{Messages: 1000, DropOldest: true}).Err)
		assert.NoError(t, supersede(db, roster, large, false), "feeds have not taken the room for it")
	})
}

func TestLogOnCompletelyFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		mem := vfs.NewMem()
		fs, fault := failing(mem, errorfs.OpFileWrite, errorfs.OpCreate)
		db := reopen(t, &Options{FS: fs, tune: quiet})
		appendNumbered(t, db, feed, 0, 4, time.Time{})
		old := entriesOf(t, db, feed)
		fault.Store(new(error(syscall.ENOSPC)))
		results := make(chan inbox.Result, 2)
		for range 2 {
			db.Inbox().Put(ctx, numbered(feed, 4), inbox.Quota{}, func(r inbox.Result) { results <- r })
		}
		assert.ErrorIs(t, (<-results).Err, inbox.ErrStorageFull)
		assert.ErrorIs(t, (<-results).Err, inbox.ErrStorageFull)
		n, err := db.Inbox().Delete(ctx, feed, old[0].Seq, old[2].Seq)
		assert.ErrorIs(t, err, inbox.ErrStorageFull)
		assert.Equal(t, 2, n)
		n, _ = db.Inbox().Delete(ctx, feed, old[0].Seq, old[2].Seq)
		assert.Zero(t, n)
		assert.Equal(t, []*inbox.Entry{old[1], old[3]}, entriesOf(t, db, feed))

		fault.Store(nil)
		time.Sleep(time.Second)
		res := putEntry(db, numbered(feed, 4), inbox.Quota{})
		assert.NoError(t, res.Err)
		assert.False(t, res.Repeat)
		require.NoError(t, db.Close())
		db = reopen(t, &Options{FS: mem, Quarantine: true, tune: quiet})
		defer db.Close()
		assert.Nil(t, db.Rescued())
		assert.Equal(t, []string{"entry 00001.", "entry 00003.", "entry 00004."}, held(t, db, feed))
	})
}

// spoilEntry flips a bit in the table block that has the nth entry of a log.
func spoilEntry(t *testing.T, fs vfs.FS, n int) {
	names, err := fs.List("data/db")
	require.NoError(t, err)
	for _, name := range names {
		b := read(t, fs, "data/db/"+name)
		if i := bytes.Index(b, fmt.Appendf(nil, "entry %05d.", n)); i >= 0 && isTable(name) {
			b[i] ^= 1
			require.NoError(t, writeFile(fs, "data/db", name, b))
			return
		}
	}
	t.Fatal("no table has the entry")
}

func TestDamagedLog(t *testing.T) {
	testenv.Long(t)
	const count = 340
	for name, spoiled := range map[string][]int{"start": {0}, "middle": {100, 220}, "end": {count - 1}, "external data": {149}} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { testDamagedLog(t, count, spoiled) })
		})
	}
}

func testDamagedLog(t *testing.T, count int, spoiled []int) {
	o := &Options{FS: vfs.NewMem(), tune: func(o *pebble.Options) {
		quiet(o)
		o.DisableAutomaticCompactions, o.Levels[0].BlockSize = true, 1024
	}}
	db := reopen(t, o)
	appendNumbered(t, db, feed, 0, count, time.Time{})
	require.NoError(t, db.Close())
	for _, n := range spoiled {
		spoilEntry(t, o.FS, n)
	}
	db = reopen(t, o)
	assert.Zero(t, db.Damaged(), "Open does not read the entries")
	intact := held(t, db, feed)
	assert.Less(t, len(intact), count)
	assert.GreaterOrEqual(t, len(intact), count-10*len(spoiled), "only the blocks are lost")
	assert.Positive(t, db.Damaged())
	assert.Equal(t, entriesOf(t, db, feed), pagedBackwards(t, db, feed, count/3))
	check, err := db.Check(ctx)
	require.NoError(t, err)
	assert.GreaterOrEqual(t, len(check.Damaged), len(spoiled))
	assert.Equal(t, len(intact), check.Messages)
	assert.ErrorContains(t, db.Export(ctx, func(*inbox.Entry, bool) error { return nil }, nil), "cannot be read completely")

	again := numbered(feed, spoiled[0])
	require.NoError(t, putEntry(db, again, inbox.Quota{}).Err)
	require.NoError(t, putTo(db, feed, "new", inbox.Quota{}).Err)
	want := append(intact, string(again.Data), "new")
	assert.Equal(t, want, held(t, db, feed))
	require.NoError(t, db.Close())

	var copied vfs.FS = vfs.NewMem()
	_, err = vfs.Clone(o.FS, copied, "data", "data")
	require.NoError(t, err)
	db = reopen(t, &Options{FS: copied, Quarantine: true, tune: quiet})
	require.NotNil(t, db.Rescued())
	assert.Equal(t, want, held(t, db, feed))
	assert.True(t, putEntry(db, again, inbox.Quota{}).Repeat)
	require.NoError(t, db.Close())

	db = reopen(t, o)
	defer db.Close()
	require.NoError(t, putTo(db, feed, "replacement", replace).Err)
	assert.Equal(t, []string{"replacement"}, held(t, db, feed))
	assert.Equal(t, "1 11 <nil>", fmt.Sprint(db.Inbox().Count(ctx, feed)))
}

func TestExportOfLogs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := openMem(t)
		defer db.Close()
		require.NoError(t, putTo(db, bob, "letter", inbox.Quota{}).Err)
		appendNumbered(t, db, feed, 0, 60, time.Now().Add(time.Hour))
		var got []*inbox.Entry
		require.NoError(t, db.Export(ctx, func(e *inbox.Entry, _ bool) error { got = append(got, e); return nil }, nil))
		assert.Equal(t, append(entriesOf(t, db, feed), entriesOf(t, db, bob)...), got)
	})
}

func FuzzLogEntry(f *testing.F) {
	e := logEntry{header: header{to: feed, from: alice, size: 2}, seq: 7, previous: 3, early: true}
	f.Add(logID([]byte(feed.Name)).entryKey(e.seq), e.appendTrailer(append(e.header.append(nil), "hi"...)))
	f.Fuzz(func(t *testing.T, key, body []byte) {
		if e, err := parseLogEntry(key, body); err == nil {
			assert.Equal(t, body, e.appendTrailer(append(e.header.append(nil), e.data...)))
			assert.Equal(t, key[1:], logID([]byte(e.to.Name)).entryKey(e.seq)[1:])
		}
	})
}

func FuzzLogHead(f *testing.F) {
	f.Add(logID{1}.prefix(headSpace), (&logHead{messages: 2, bytes: 3, cost: 400, first: 1, last: 5, due: never}).append(nil))
	f.Fuzz(func(t *testing.T, key, body []byte) {
		if id, h, err := parseLogHead(key, body); err == nil {
			assert.Equal(t, body, h.append(nil))
			assert.Equal(t, key[1:], id[:])
		}
	})
}
