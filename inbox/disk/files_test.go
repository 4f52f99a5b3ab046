package disk

import (
	"context"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2/vfs"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/blob"
	"github.com/sotto-relay/sotto/inbox"
)

func openWithSegment(t *testing.T, dir string) *DB {
	db, err := Open(dir, &Options{Reserve: 1 << 20})
	require.NoError(t, err)
	t.Cleanup(func() { _ = db.Close() })
	assert.NoDirExists(t, filepath.Join(dir, filesName))
	require.NoError(t, db.Files().Put(t.Context(), "a/b/0", []byte("segment")))
	return db
}

func assertSegment(t *testing.T, db *DB) {
	t.Helper()
	buf := make([]byte, 7)
	assert.NoError(t, db.Files().Get(t.Context(), "a/b/0", 0, buf))
	assert.Equal(t, "segment", string(buf))
}

func TestFilesSurviveBackupAndQuarantine(t *testing.T) {
	db, backup := openWithSegment(t, t.TempDir()), filepath.Join(t.TempDir(), "backup")
	assert.True(t, db.Files().Durable())
	require.NoError(t, db.Backup(t.Context(), backup))
	require.NoError(t, db.Files().Delete(t.Context(), []string{"a/b/0"}))

	restored, err := Open(backup, &Options{Existing: true})
	require.NoError(t, err)
	assertSegment(t, restored)
	require.NoError(t, restored.Close())

	require.NoError(t, os.WriteFile(filepath.Join(backup, markerName), []byte("damaged"), 0o600))
	rescued, err := Open(backup, &Options{Quarantine: true})
	require.NoError(t, err)
	defer rescued.Close()
	assert.NotNil(t, rescued.Rescued())
	assertSegment(t, rescued)
}

// A hookedStore runs a function at the start of Put.
type hookedStore struct {
	blob.Store
	hook func()
}

func (s hookedStore) Put(ctx context.Context, name string, data []byte) error {
	s.hook()
	return s.Store.Put(ctx, name, data)
}

// A fixedDisk always has the same free space.
type fixedDisk struct {
	vfs.FS
	free uint64
}

func (d fixedDisk) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{AvailBytes: d.free, TotalBytes: 1 << 30}, nil
}

func TestFilesLeaveTheReserve(t *testing.T) {
	const reserve = 8 << 20
	for free, room := range map[uint64]int{2*reserve + 100: 100, 2*reserve - 100: 0} {
		db := reopen(t, &Options{FS: fixedDisk{vfs.NewMem(), free}, Reserve: reserve})
		defer db.Close()
		put := func(size int) error { return db.Files().Put(t.Context(), "a/0", make([]byte, size)) }
		assert.False(t, db.Files().Durable())
		bytes, known := db.Files().(blob.Gauge).Free()
		assert.True(t, known)
		assert.EqualValues(t, room, bytes)
		assert.ErrorIs(t, put(room+1), blob.ErrFull)
		assert.NoError(t, putTo(db, backedUp, "a message", inbox.Quota{}).Err)
		if room > 0 {
			db.files().Store = hookedStore{new(blob.Memory), func() { assert.ErrorIs(t, put(1), blob.ErrFull, "a running Put counts") }}
			assert.NoError(t, put(room))
		}
	}
}

func TestBackupFailsWithItsFiles(t *testing.T) {
	dir, parent := t.TempDir(), t.TempDir()
	db := openWithSegment(t, dir)
	canceled, cancel := context.WithCancel(t.Context())
	cancel()
	assert.ErrorIs(t, db.files().backup(canceled, filepath.Join(t.TempDir(), "files")), context.Canceled)

	// A file in place of the directory cannot be listed.
	require.NoError(t, os.RemoveAll(filepath.Join(dir, filesName)))
	require.NoError(t, os.WriteFile(filepath.Join(dir, filesName), nil, 0o600))
	assert.ErrorContains(t, db.Backup(t.Context(), filepath.Join(parent, "backup")), "not a directory")
	left, err := os.ReadDir(parent)
	assert.NoError(t, err)
	assert.Empty(t, left)
}

// A checkpointFS calls a function when a backup has copied the database, and has yet to copy the files.
type checkpointFS struct {
	vfs.FS
	copied func()
}

func (c checkpointFS) List(dir string) ([]string, error) {
	if filepath.Base(filepath.Dir(dir)) == "backup" {
		c.copied()
	}
	return c.FS.List(dir)
}

func TestBackupHasFilesThatAreDeletedMeanwhile(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var db *DB
		deleted := make(chan error, 1)
		erase := sync.OnceFunc(func() {
			go func() { deleted <- db.Files().Delete(t.Context(), []string{"a/b/0"}) }()
			synctest.Wait()
		})
		dir, backup := t.TempDir(), filepath.Join(t.TempDir(), "backup")
		db, err := Open(dir, &Options{FS: checkpointFS{vfs.Default, erase}, Reserve: 1 << 20})
		require.NoError(t, err)
		defer db.Close()
		db.files().Store = blob.NewDir(filepath.Join(dir, filesName))
		require.NoError(t, db.Files().Put(t.Context(), "a/b/0", []byte("segment")))

		require.NoError(t, db.Backup(t.Context(), backup))
		require.NoError(t, <-deleted)
		assert.ErrorIs(t, db.Files().Get(t.Context(), "a/b/0", 0, make([]byte, 1)), blob.ErrNotFound)
		assert.FileExists(t, filepath.Join(backup, filesName, "a", "b", "0"))
	})
}
