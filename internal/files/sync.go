package files

import (
	"errors"
	"os"
	"syscall"
)

// Sync flushes f to the disk, if its file system supports that.
func Sync(f *os.File) error {
	err := f.Sync()
	if errors.Is(err, errors.ErrUnsupported) || errors.Is(err, syscall.EINVAL) {
		return nil
	}
	return err
}
