package files

import (
	"errors"
	"io/fs"
	"os"
	"syscall"
)

// OpenIn is root.OpenFile for a file of any size. On 32-bit Linux, the methods of os.Root can neither open
// a file of 2 GiB or more, nor let one grow to that size.
func OpenIn(root *os.Root, name string, flag int, perm fs.FileMode) (*os.File, error) {
	return root.OpenFile(name, flag|largeFile, perm)
}

// WithoutPath returns the system's error in err, without the operation and the path, which the caller names. If there is
// none, it returns err.
func WithoutPath(err error) error {
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		return errno
	}
	return err
}
