package files

import (
	"os"
	"syscall"
)

// SyncData is like Sync, but may leave out the file's times, which is much faster after overwriting a part of it.
func SyncData(f *os.File) error {
	for {
		switch err := syscall.Fdatasync(int(f.Fd())); err {
		case syscall.EINTR:
		case nil, syscall.EINVAL, syscall.ENOTSUP, syscall.ENOSYS:
			return nil
		default:
			return &os.PathError{Op: "sync", Path: f.Name(), Err: err}
		}
	}
}
