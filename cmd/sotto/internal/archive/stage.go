package archive

import (
	"bufio"
	"cmp"
	"crypto/rand"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/sotto-relay/sotto/internal/files"
)

const stagePrefix = ".sotto-get-"

// fewEntries is how many entries are synced one by one. Syncing the whole file system is faster for more,
// but also waits for what other programs have written.
const fewEntries = 8

// A Stage is a hidden directory within a target directory, in which an archive is unpacked until it is
// complete. Call Add for each entry, then Sync and Commit, and Close in any case.
type Stage struct {
	dir     string
	created []string // dir and those of its parents that were missing, innermost first
	target  *os.Root
	name    string   // of the stage within target
	handle  *os.File // of the stage; opened first, so that a sync reports every later write error

	open     []folder // the stage, and the path to the latest entry
	tops     []top
	syncEach bool
	buffer   *bufio.Writer // keeps writes aligned with pages, which makes them much cheaper
}

// A top is an entry that is moved to the target.
type top struct {
	name     string
	readOnly bool // a folder without write permission
}

// NewStage creates a Stage in dir, and dir if it is missing.
func NewStage(dir string) (_ *Stage, err error) {
	s := &Stage{dir: dir, name: stagePrefix + rand.Text()[:10], syncEach: true, buffer: bufio.NewWriterSize(nil, 256<<10)}
	for d := filepath.Clean(dir); d != filepath.Dir(d); d = filepath.Dir(d) {
		if _, err := os.Lstat(d); !errors.Is(err, fs.ErrNotExist) {
			break
		}
		s.created = append(s.created, d)
	}
	defer func() {
		if err != nil {
			_ = s.Close()
		}
	}()
	if err := os.MkdirAll(dir, 0o777); err != nil {
		return nil, err
	}
	if s.target, err = os.OpenRoot(dir); err != nil {
		return nil, err
	}
	if err := s.target.Mkdir(s.name, 0o700); err != nil {
		return nil, err
	}
	root, err := s.target.OpenRoot(s.name)
	if err != nil {
		return nil, err
	}
	s.open = []folder{{root: root}}
	if s.handle, err = root.Open("."); err != nil {
		return nil, err
	}
	return s, nil
}

// Expect says how many entries will be added at most.
func (s *Stage) Expect(entries int64) { s.syncEach = entries <= fewEntries || !canSyncFS }

// Taken reports whether the target already has something of this name.
func (s *Stage) Taken(name string) bool {
	_, err := s.target.Lstat(localName(name))
	return err == nil
}

// Sync makes the entries durable. None may be added afterwards.
func (s *Stage) Sync() error {
	for len(s.open) > 1 {
		if err := s.closeFolder(); err != nil {
			return err
		}
	}
	if s.syncEach {
		return nil
	}
	return syncFS(s.handle)
}

// Commit durably moves all top-level entries to the target, or none. An entry whose name is taken gets a
// numbered variant of it. Commit returns their paths, in the order in which they were added.
func (s *Stage) Commit() (paths []string, err error) {
	var moved []string
	defer func() {
		if err != nil {
			for _, name := range moved {
				err = errors.Join(err, removeAll(s.target, name))
			}
		}
	}()
	own := make(map[string]bool)
	for _, t := range s.tops {
		own[t.name] = true
	}
	for _, t := range s.tops {
		from, name := filepath.Join(s.name, t.name), t.name
		err := renameNew(s.target, from, name)
		for n := 2; errors.Is(err, fs.ErrExist); n++ {
			if name = files.NumberedName(t.name, n); !own[name] {
				err = renameNew(s.target, from, name)
			}
		}
		if err != nil {
			return nil, err
		}
		moved, paths = append(moved, name), append(paths, filepath.Join(s.dir, name))
		if t.readOnly {
			if err := makeReadOnly(s.target, name); err != nil {
				return nil, err
			}
		}
	}
	err = files.SyncDir(s.dir)
	for _, d := range s.created {
		err = cmp.Or(err, files.SyncDir(filepath.Dir(d)))
	}
	return paths, err
}

// renameIfMissing is renameNew where the system cannot do that in one step.
func renameIfMissing(root *os.Root, from, to string) error {
	if _, err := root.Lstat(to); !errors.Is(err, fs.ErrNotExist) {
		return cmp.Or(err, fs.ErrExist)
	}
	return root.Rename(from, to)
}

// Close removes the stage with all that is in it, and the directories that NewStage has created if they
// are empty. It may be called again.
func (s *Stage) Close() (err error) {
	for _, f := range s.open {
		_ = f.root.Close()
	}
	if s.target != nil {
		_ = s.handle.Close()
		if s.open != nil {
			err = removeAll(s.target, s.name)
		}
		_ = s.target.Close()
	}
	for _, d := range s.created {
		_ = os.Remove(d)
	}
	*s = Stage{}
	return err
}

// removeAll also removes the content of read-only folders.
func removeAll(root *os.Root, name string) error {
	if root.RemoveAll(name) == nil {
		return nil
	}
	_ = filepath.WalkDir(filepath.Join(root.Name(), name), func(file string, d fs.DirEntry, err error) error {
		if err == nil && d.IsDir() {
			_ = os.Chmod(file, 0o700)
		}
		return nil
	})
	return root.RemoveAll(name)
}
