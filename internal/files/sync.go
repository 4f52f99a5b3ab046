package files

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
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

// MakeDir creates a directory and its missing parents with mode 0700, and syncs the parent of each that it creates.
// If root calls it, they go to the user among whose files they are; see [Give].
func MakeDir(dir string) error {
	dir = filepath.Clean(dir)
	parent := filepath.Dir(dir)
	_, err := os.Stat(dir)
	if !errors.Is(err, fs.ErrNotExist) || parent == dir {
		return os.MkdirAll(dir, 0o700) // which reports anything other than a directory
	}
	if err := MakeDir(parent); err != nil {
		return err
	}
	err = os.Mkdir(dir, 0o700)
	if err == nil {
		giveDir(dir)
	} else if err := os.MkdirAll(dir, 0o700); err != nil { // another process may have created it meanwhile
		return err
	}
	return SyncDir(parent)
}
