package archive

import (
	"os"

	"golang.org/x/sys/unix"
)

const canSyncFS = true

// syncFS makes everything on the file system of f durable.
func syncFS(f *os.File) error { return os.NewSyscallError("syncfs", unix.Syncfs(int(f.Fd()))) }

// startWriteback asks for a part of f to be written to the disk. The later sync reports any error. It also
// frees the cache of earlier parts, so that a large file reuses its pages instead of displacing others.
func startWriteback(f *os.File, offset, size int64) {
	_ = unix.SyncFileRange(int(f.Fd()), offset, size, unix.SYNC_FILE_RANGE_WRITE)
	if offset > size {
		_ = unix.Fadvise(int(f.Fd()), 0, offset-size, unix.FADV_DONTNEED)
	}
}

// renameNew renames within root, or fails with fs.ErrExist if the new name is taken.
func renameNew(root *os.Root, from, to string) error {
	dir, err := root.Open(".")
	if err != nil {
		return err
	}
	defer dir.Close()
	fd := int(dir.Fd())
	if err := unix.Renameat2(fd, from, fd, to, unix.RENAME_NOREPLACE); err == nil || err == unix.EEXIST {
		return err
	}
	return renameIfMissing(root, from, to) // NFS and others lack the flag
}
