package blob_test

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/sotto-relay/sotto/blob"
)

// smallDisk returns a file system of 1 MiB with a dozen inodes.
func smallDisk(t *testing.T) string {
	dir := t.TempDir()
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, "size=1m,nr_inodes=12"); err != nil {
		t.Skipf("needs the right to mount a tmpfs: %v", err)
	}
	t.Cleanup(func() { assert.NoError(t, syscall.Unmount(dir, syscall.MNT_DETACH)) })
	return dir
}

func TestDirOnFullDisk(t *testing.T) {
	ctx, root := t.Context(), smallDisk(t)
	d, data := blob.NewDir(root), make([]byte, 600<<10)
	require.NoError(t, d.Put(ctx, "a/0", data))
	assert.ErrorIs(t, d.Put(ctx, "b/0", data), blob.ErrFull)
	assert.ErrorIs(t, d.Put(ctx, "a/0", data), blob.ErrFull)
	assert.ErrorIs(t, d.Put(ctx, "c/d/e/f/g/h/i/j/k/l/m/n/0", data[:1]), blob.ErrFull)
	assert.Equal(t, []string{".tmp", "a", "a/0"}, tree(t, root))
	assert.NoError(t, d.Get(ctx, "a/0", 0, data))
	require.NoError(t, d.Delete(ctx, []string{"a/0"}))
	assert.NoError(t, d.Put(ctx, "b/0", data))
}

func TestDirBackupToAnotherDisk(t *testing.T) {
	ctx, other := t.Context(), smallDisk(t)
	d := blob.NewDir(t.TempDir())
	require.NoError(t, d.Put(ctx, "a/0", []byte("copied")))
	require.NoError(t, d.Backup(ctx, filepath.Join(other, "first")))
	got, err := os.ReadFile(filepath.Join(other, "first/a/0"))
	assert.NoError(t, err)
	assert.Equal(t, "copied", string(got))

	require.NoError(t, d.Put(ctx, "a/1", make([]byte, 1<<20)))
	assert.ErrorIs(t, d.Backup(ctx, filepath.Join(other, "second")), syscall.ENOSPC)
}
