// Package files replaces files atomically, makes safe local names from names that a peer has
// chosen, and keeps text files of pinned keys.
package files

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"syscall"

	"github.com/sotto-relay/sotto/internal/input"
)

// WriteAtomic replaces the file at path, or makes it, with mode 0600: whoever reads it
// sees the old content or the new one, also after a crash. Once Write has
// returned nil, the new content survives a power cut.
//
// If root calls it, the file goes to the user among whose files it is; see [Give].
func WriteAtomic(path string, content []byte) error { return Rewrite(path, content, nil) }

// Rewrite is WriteAtomic for content that has parts of a file that was read. source describes that file, and is nil if it
// was missing.
func Rewrite(path string, content []byte, source fs.FileInfo) error {
	if err := replace(path, content, source); err != nil {
		return err
	}
	return SyncDir(filepath.Dir(path))
}

// SyncDir makes the names in a directory durable. It does nothing where that is impossible: on
// Windows, on some network file systems, and without permission to read the directory.
func SyncDir(dir string) error {
	if runtime.GOOS == "windows" {
		return nil
	}
	d, err := os.Open(dir)
	if err == nil {
		err = errors.Join(d.Sync(), d.Close())
	}
	if errors.Is(err, errors.ErrUnsupported) || errors.Is(err, syscall.EINVAL) || errors.Is(err, os.ErrPermission) {
		return nil
	}
	return err
}

func replace(path string, content []byte, source fs.FileInfo) (err error) {
	f, err := os.CreateTemp(filepath.Dir(path), filepath.Base(path)+".*.tmp") // mode 0600
	if err != nil {
		return err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, os.Remove(f.Name()))
		}
	}()
	Give(f, path, source)
	_, err = f.Write(content)
	if err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	return input.RetryBusy(func() error { return os.Rename(f.Name(), path) })
}

// IncompleteSuffix is appended to the path of a directory to name the file that marks it as unfinished.
// A backup creates that file before anything else, and a store is never created beside it.
const IncompleteSuffix = ".incomplete"
