package archive

import (
	"cmp"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/sotto-relay/sotto/internal/files"
)

// A Target is the directory in which received entries are saved.
type Target struct {
	root    *os.Root
	created []string // the directory and those of its parents that were missing, innermost first
}

// OpenTarget opens dir, and creates it if it is missing. It need not be writable.
func OpenTarget(dir string) (*Target, error) {
	t := new(Target)
	for d := filepath.Clean(dir); d != filepath.Dir(d); d = filepath.Dir(d) {
		if _, err := os.Lstat(d); !errors.Is(err, fs.ErrNotExist) {
			break
		}
		t.created = append(t.created, d)
	}
	err := os.MkdirAll(dir, 0o777)
	if err == nil {
		t.root, err = os.OpenRoot(dir)
	}
	if err != nil {
		t.Close()
		return nil, err
	}
	return t, nil
}

// Taken reports whether the target already has something of this name.
func (t *Target) Taken(name string) bool {
	_, err := t.root.Lstat(localName(name))
	return err == nil
}

// Close removes the directories that OpenTarget has created, if they are empty.
func (t *Target) Close() {
	if t.root != nil {
		_ = t.root.Close()
	}
	for _, d := range t.created {
		_ = os.Remove(d)
	}
}

func (t *Target) path(name string) string { return filepath.Join(t.root.Name(), name) }

// sync makes the names in the target durable. On macOS, its last step is the transfer's only full flush.
func (t *Target) sync() (err error) {
	for _, d := range t.created {
		if parent, openErr := os.OpenRoot(filepath.Dir(d)); openErr == nil {
			err = cmp.Or(err, syncFolder(parent), parent.Close())
		}
	}
	return cmp.Or(err, files.SyncDir(t.root.Name()))
}

// renameIfMissing is renameNew where the system cannot do that in one step.
func renameIfMissing(root *os.Root, from, to string) error {
	if _, err := root.Lstat(to); !errors.Is(err, fs.ErrNotExist) {
		return cmp.Or(err, fs.ErrExist)
	}
	return root.Rename(from, to)
}
