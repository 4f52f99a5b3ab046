package disk

import (
	"bytes"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/cockroachdb/pebble/v2/vfs/errorfs"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/testenv"
)

type feedStore interface {
	PageBefore(ctx context.Context, to inbox.Address, before uint64, limit, maxBytes int) ([]*inbox.Entry, bool, error)
	PutAndReplace(ctx context.Context, e *inbox.Entry, q inbox.Quota, replacements []*inbox.Entry) inbox.Result
}

const secret = "a secret that was deleted"

// putSecrets appends an entry with its data inline and one with external data, and returns their replacements.
func putSecrets(t *testing.T, db *DB) (replacements []*inbox.Entry) {
	for i, n := range []int{1, 3000} {
		e := &inbox.Entry{To: feed, From: bob, ID: inbox.ID{2, byte(i)}, Data: bytes.Repeat([]byte(secret), n)}
		r := putEntry(db, e, inbox.Quota{})
		require.NoError(t, r.Err)
		replacements = append(replacements, &inbox.Entry{Seq: r.Seq, ID: e.ID, Flags: 1, Data: []byte("-")})
	}
	return replacements
}

func replaceSecrets(db *DB, replacements []*inbox.Entry) inbox.Result {
	notice := &inbox.Entry{To: feed, From: bob, ID: inbox.ID{3}, Flags: 1, Data: []byte("notice")}
	return store{db}.PutAndReplace(ctx, notice, inbox.Quota{}, replacements)
}

// filesWithSecret searches every byte of the files of a store.
func filesWithSecret(t *testing.T, fs vfs.FS, dir string) (found []string) {
	dir = fs.PathJoin(dir, dbName)
	names, err := fs.List(dir)
	require.NoError(t, err)
	for _, name := range names {
		if bytes.Contains(read(t, fs, fs.PathJoin(dir, name)), []byte(secret)) {
			found = append(found, name)
		}
	}
	return found
}

func TestReplacedDataLeavesTheFiles(t *testing.T) {
	for _, between := range []string{"nothing", "restart", "rescue", "removal"} {
		t.Run(between, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o := &Options{FS: vfs.NewMem(), tune: quiet, Quarantine: true}
				db := reopen(t, o)
				defer func() { require.NoError(t, db.Close()) }()
				appendNumbered(t, db, feed, 0, 100, time.Time{})
				replacements := putSecrets(t, db)
				require.NoError(t, db.Backup(ctx, "old"))
				require.NotEmpty(t, filesWithSecret(t, o.FS, "old"))
				require.NoError(t, replaceSecrets(db, replacements).Err)
				if between == "removal" {
					_, err := db.Inbox().Delete(ctx, feed, replacements[0].Seq, replacements[1].Seq)
					require.NoError(t, err)
				}
				want := entriesOf(t, db, feed)
				if between == "restart" || between == "rescue" {
					require.NoError(t, db.Close())
					if between == "rescue" {
						require.NoError(t, writeFile(o.FS, "data", markerName, []byte("damaged")))
					}
					db = reopen(t, o)
				}

				require.NoError(t, db.Backup(ctx, "new"))
				require.Empty(t, filesWithSecret(t, o.FS, "new"))
				backup, err := Open("new", o)
				require.NoError(t, err)
				defer backup.Close()
				require.Equal(t, want, entriesOf(t, backup, feed), "with the same numbers")
				require.NoError(t, backup.engine.scan(scrubPrefix(), visitor{use: func(key, _ []byte) error { return fmt.Errorf("found %q", key) }}))
			})
		})
	}
}

func TestScrubbing(t *testing.T) {
	for name, scrub := range map[string]func(*DB) error{
		"Compact": func(db *DB) error { return db.Compact(ctx) },
		"an hour": func(db *DB) error {
			time.Sleep(scrubEvery)
			_, err := db.Inbox().Purge(ctx, 1, nil)
			return err
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				o := &Options{FS: vfs.NewMem(), tune: quiet}
				db := reopen(t, o)
				replacements := putSecrets(t, db)
				require.NoError(t, db.Compact(ctx))
				require.NoError(t, replaceSecrets(db, replacements).Err)
				require.NoError(t, scrub(db))
				time.Sleep(time.Minute)
				require.Empty(t, slices.DeleteFunc(filesWithSecret(t, o.FS, "data"), isLog), "only recycled logs may have it")
				require.NoError(t, db.Close())
				require.NoError(t, reopen(t, o).Close())
				require.Empty(t, filesWithSecret(t, o.FS, "data"))
			})
		})
	}
}

// The files are read in the order of their names, and a compaction can give the older value the later one.
func TestRescuePrefersReplacements(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := &Options{FS: vfs.NewMem(), tune: quiet, Quarantine: true}
		db := reopen(t, o)
		replacements := putSecrets(t, db)
		require.NoError(t, db.Backup(ctx, "old"))
		require.NoError(t, replaceSecrets(db, replacements).Err)
		require.NoError(t, db.Close())
		for _, name := range filesWithSecret(t, o.FS, "old") {
			require.NoError(t, o.FS.Link("old/"+dbName+"/"+name, "data/"+dbName+"/9"+name))
		}
		require.NoError(t, writeFile(o.FS, "data", markerName, []byte("damaged")))
		db = reopen(t, o)
		defer db.Close()
		require.Equal(t, []string{"-", "-", "notice"}, held(t, db, feed))
	})
}

// The disk is full for a while, and the power is cut before every change of a file.
func TestReplacingIsAtomic(t *testing.T) {
	testenv.Medium(t)
	synctest.Test(t, func(t *testing.T) {
		mem := newCrashable()
		fs, fault := failing(mem, errorfs.OpFileWrite)
		var mu sync.Mutex
		var cuts []*vfs.MemFS
		cut := func() {
			mu.Lock()
			defer mu.Unlock()
			cuts = append(cuts, mem.CrashClone(vfs.CrashCloneCfg{}))
		}
		db := reopen(t, &Options{FS: errorfs.Wrap(fs, changes(func(int64, errorfs.Op) error { cut(); return nil })), tune: quiet})
		replacements := putSecrets(t, db)
		before, after := held(t, db, feed), []string{"-", "-", "notice"}
		synctest.Wait()
		cuts = nil

		fault.Store(new(error(syscall.ENOSPC)))
		require.ErrorIs(t, replaceSecrets(db, replacements).Err, inbox.ErrStorageFull)
		require.ErrorIs(t, replaceSecrets(db, replacements).Err, inbox.ErrStorageFull, "the repeat is not durable either")
		fault.Store(nil)
		time.Sleep(time.Minute)
		require.NoError(t, replaceSecrets(db, replacements).Err)
		require.Equal(t, after, held(t, db, feed))
		cut()
		confirmed := len(cuts) - 1
		require.NoError(t, db.Compact(ctx))
		require.NoError(t, db.Close())

		for i, cut := range cuts {
			if i < confirmed-10 && i > 10 {
				continue // the retries on the full disk
			}
			db := reopen(t, &Options{FS: cut, tune: quiet})
			got := held(t, db, feed)
			require.True(t, slices.Equal(got, after) || i < confirmed && slices.Equal(got, before), "cut %d: %.40q", i, got)
			require.NoError(t, db.Close())
		}
	})
}

func TestReaderOvertakenByReplacement(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		db := openMem(t)
		defer db.Close()
		appendNumbered(t, db, feed, 0, 1, time.Time{})
		replacements := putSecrets(t, db)
		var got []string
		for e, err := range db.Inbox().Entries(ctx, feed, 0) {
			require.NoError(t, err)
			if got = append(got, string(e.Data)); strings.HasPrefix(string(e.Data), secret) {
				require.NoError(t, replaceSecrets(db, replacements).Err)
			}
		}
		require.Equal(t, []string{secret, "-"}, got[1:])
		require.Zero(t, db.Damaged())
	})
}

// pagedBackwards joins all pages of an inbox.
func pagedBackwards(t *testing.T, db *DB, to inbox.Address, limit int) (all []*inbox.Entry) {
	for before := uint64(math.MaxUint64); ; before = all[0].Seq {
		page, more, err := store{db}.PageBefore(ctx, to, before, limit, math.MaxInt)
		require.NoError(t, err)
		if all = append(page, all...); !more {
			return all
		}
	}
}
