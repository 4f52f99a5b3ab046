package blob_test

import (
	"context"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/blob"
	"github.com/sotto-relay/sotto/blob/blobtest"
)

func TestMemory(t *testing.T) {
	blobtest.TestStore(t, func(*testing.T) blob.Store { return new(blob.Memory) })
}

func TestDir(t *testing.T) {
	blobtest.TestStore(t, func(t *testing.T) blob.Store { return blob.NewDir(filepath.Join(t.TempDir(), "files")) })
}

// tree returns the paths of everything in root.
func tree(t *testing.T, root string) (paths []string) {
	t.Helper()
	require.NoError(t, fs.WalkDir(os.DirFS(root), ".", func(path string, _ fs.DirEntry, err error) error {
		paths = append(paths, path)
		return err
	}))
	return paths[1:]
}

func plant(t *testing.T, root string, names ...string) {
	t.Helper()
	for _, name := range names {
		require.NoError(t, os.MkdirAll(filepath.Dir(filepath.Join(root, name)), 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(root, name), []byte("x"), 0o600))
	}
}

func list(ctx context.Context, s blob.Store, folder string) (names []string, err error) {
	for segment, err := range s.List(ctx, folder) {
		if err != nil {
			return nil, err
		}
		names = append(names, segment.Name)
	}
	return names, nil
}

func TestDirLayout(t *testing.T) {
	ctx, top := t.Context(), t.TempDir()
	root := filepath.Join(top, "new", "files")
	d := blob.NewDir(root)
	assert.ErrorIs(t, d.Get(ctx, "a/b/0", 0, make([]byte, 1)), blob.ErrNotFound)
	assert.NoError(t, d.Delete(ctx, []string{"a/b/0"}))
	assert.NoError(t, d.Backup(ctx, filepath.Join(top, "backup")))
	assert.Empty(t, tree(t, top), "only Put creates the directory")

	require.NoError(t, d.Put(ctx, "a/b/0", []byte("x")))
	require.NoError(t, d.Put(ctx, "c/d/0", []byte("x")))
	plant(t, root, ".tmp/123", "a/b/.DS_Store", "a/lost+found/1", "notes")
	d = blob.NewDir(root)
	names, err := list(ctx, d, "a")
	assert.NoError(t, err)
	assert.Equal(t, []string{"a/b/0"}, names)
	require.NoError(t, d.Backup(ctx, filepath.Join(top, "backup")))
	assert.ErrorIs(t, d.Backup(ctx, filepath.Join(top, "backup")), fs.ErrExist)

	require.NoError(t, d.Delete(ctx, []string{"c/d/0", "a/b/0"}))
	assert.Equal(t, []string{"a", "a/b", "a/b/.DS_Store", "a/lost+found", "a/lost+found/1", "notes"}, tree(t, root))
	assert.Equal(t, []string{"a", "a/b", "a/b/0", "c", "c/d", "c/d/0"}, tree(t, filepath.Join(top, "backup")))
}

func TestDirInvalidNames(t *testing.T) {
	ctx, top := t.Context(), t.TempDir()
	d := blob.NewDir(filepath.Join(top, "files"))
	for _, name := range []string{"", "a", "a/", "a//b", "../a", "a/./b", `a\b/c`, "a/B", "a/é", "a/b\x00", ".tmp/1"} {
		assert.ErrorContains(t, d.Put(ctx, name, []byte("x")), "invalid name")
		assert.ErrorContains(t, d.Get(ctx, name, 0, make([]byte, 1)), "invalid name")
		assert.ErrorContains(t, d.Delete(ctx, []string{"a/0", name}), "invalid name")
		if _, err := list(ctx, d, name); name != "a" {
			assert.ErrorContains(t, err, "invalid folder")
		}
	}
	assert.Empty(t, tree(t, top))
}

func TestDirListsInBatches(t *testing.T) {
	root := t.TempDir()
	var want []string
	for i := range 512 {
		want = append(want, fmt.Sprint("a/", i))
	}
	plant(t, root, want...)
	d := blob.NewDir(root)
	var got []string
	for s, err := range d.List(t.Context(), "a") {
		require.NoError(t, err)
		require.NoError(t, d.Delete(t.Context(), []string{s.Name}))
		got = append(got, s.Name)
	}
	assert.ElementsMatch(t, want, got)
}

func TestDirSyncs(t *testing.T) {
	ctx, top := t.Context(), t.TempDir()
	root := filepath.Join(top, "files")
	path := []string{filepath.Join(root, "a", "b"), filepath.Join(root, "a"), root, top}
	d := blob.NewDir(root)
	put := func(name string) (synced []string) {
		d.OnSync(func(dir string) error { synced = append(synced, dir); return nil })
		require.NoError(t, d.Put(ctx, name, []byte("x")))
		return synced
	}

	// The Put that makes the directories is slow to sync them, and then fails.
	reached, resume := make(chan struct{}), make(chan struct{})
	d.OnSync(func(string) error { close(reached); <-resume; return syscall.EIO })
	var first sync.WaitGroup
	first.Go(func() { assert.ErrorIs(t, d.Put(ctx, "a/b/0", []byte("x")), syscall.EIO) })
	<-reached
	assert.Subset(t, put("a/b/1"), path)
	close(resume)
	first.Wait()

	assert.Equal(t, path[:1], put("a/b/2"))
	require.NoError(t, d.Delete(ctx, []string{"a/b/0", "a/b/1", "a/b/2"}))
	assert.Equal(t, path[:3], put("a/b/0"), "the folders are new again")
}

func TestDirBackupWhileDeleting(t *testing.T) {
	root, target := t.TempDir(), filepath.Join(t.TempDir(), "backup")
	names := []string{"a/0", "b/0", "c/0"}
	plant(t, root, names...)
	d := blob.NewDir(root)
	d.OnSync(func(string) error { return d.Delete(t.Context(), names) }) // after the first folder
	require.NoError(t, d.Backup(t.Context(), target))
	assert.Len(t, tree(t, target), 2)
}
