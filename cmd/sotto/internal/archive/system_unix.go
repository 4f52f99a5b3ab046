//go:build linux || darwin || freebsd

package archive

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// nextData returns the first range of f between two offsets that is not a hole, or an empty one at limit.
func nextData(f *os.File, from, limit int64) (start, end int64) {
	start, err := f.Seek(from, unix.SEEK_DATA)
	if errors.Is(err, unix.ENXIO) || err == nil && start >= limit {
		return limit, limit
	}
	end, endErr := f.Seek(start, unix.SEEK_HOLE)
	if cmp.Or(err, endErr) != nil || start < from || end <= start { // the file system knows no holes
		return from, limit
	}
	return start, min(end, limit)
}

// syncFile hands f to the drive. On macOS, File.Sync would also flush the drive's cache, which takes 5 to 19 ms.
func syncFile(f *os.File) error {
	err := unix.Fsync(int(f.Fd()))
	for err == unix.EINTR {
		err = unix.Fsync(int(f.Fd()))
	}
	if err == nil || err == unix.EINVAL || errors.Is(err, errors.ErrUnsupported) {
		return nil
	}
	return &fs.PathError{Op: "sync", Path: f.Name(), Err: err}
}

// roomOf returns the size of a file without its holes.
func roomOf(info fs.FileInfo) int64 { return min(info.Sys().(*syscall.Stat_t).Blocks*512, info.Size()) }

func sameOwner(a, b fs.FileInfo) bool {
	return a.Sys().(*syscall.Stat_t).Uid == b.Sys().(*syscall.Stat_t).Uid
}
