package archive

import (
	"cmp"
	"crypto/rand"
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/filelock"
	"github.com/sotto-relay/sotto/internal/files"
)

// The directory of a stage, and what it contains (spec share.md, "Unfinished transfers").
const (
	stagePrefix = ".sotto-get-"
	lockFile    = "lock"       // held while the stage is in use
	indexFile   = "index.json" // written once the lock is held
	treeDir     = "new"        // the entries of the current transfer
	keptDir     = "kept"       // the files of earlier transfers

	downloadFile = "download" // the content of a link, as far as it has arrived

	indexVersion     = 1
	linkIndexVersion = 2 // so that releases without links leave such a stage alone
)

// An index says what a stage is for.
type index struct {
	Version int      `json:"version"`
	Names   [][]byte `json:"names"`          // of the items that can be resumed
	Link    string   `json:"link,omitempty"` // its fingerprint
}

// A Stage is a hidden directory within a Target, in which entries are stored until all have arrived. Call
// Begin, add the entries, and call Commit. In any case, call Remove or Leave.
type Stage struct {
	target *Target
	name   string // within the target
	lock   *filelock.Lock
	handle *os.File // opened first, so that a sync reports every later write error
	tree   *Tree    // set by Begin
	link   string   // see SetLink
}

// NewStage creates a Stage.
func (t *Target) NewStage() (*Stage, error) {
	s := &Stage{target: t, name: stagePrefix + rand.Text()[:10]}
	if err := t.root.Mkdir(s.name, 0o700); err != nil {
		return nil, err
	}
	s.lock = filelock.New(filepath.Join(s.Path(), lockFile))
	_, _ = s.lock.TryLock() // if the file system has no locks, no other process can take the stage over either
	var err error
	if s.handle, err = t.root.Open(s.name); err == nil {
		err = s.writeIndex(nil)
	}
	if err != nil {
		return nil, errors.Join(err, s.Remove())
	}
	return s, nil
}

// Path returns the path of the stage's directory.
func (s *Stage) Path() string { return s.target.path(s.name) }

func (s *Stage) writeIndex(names [][]byte) error {
	file := filepath.Join(s.name, indexFile)
	content := index{indexVersion, names, s.link}
	if s.link != "" {
		content.Version = linkIndexVersion
	}
	data, _ := json.Marshal(content) // it cannot fail
	if err := s.target.root.WriteFile(file+".new", data, 0o600); err != nil {
		return err
	}
	return s.target.root.Rename(file+".new", file)
}

// KeepsHoles tries whether holes take no room here. Where they do, as on exFAT, that can take seconds.
func (s *Stage) KeepsHoles() bool {
	const size = 32 << 20 // APFS may fill smaller holes
	name := filepath.Join(s.name, "hole")
	f, err := s.target.root.Create(name)
	if err != nil {
		return false
	}
	defer s.target.root.Remove(name)
	defer f.Close()
	if f.Truncate(size) != nil {
		return false
	}
	info, err := f.Stat()
	return err == nil && roomOf(info) < size
}

// Begin takes over the files of the leftovers, and returns the Sink for up to so many entries. names are
// those of the items that a later transfer could resume.
func (s *Stage) Begin(names [][]byte, entries int64, leftovers []*Leftover) (*Tree, error) {
	root, dir := s.target.root, filepath.Join(s.name, treeDir)
	if err := cmp.Or(s.writeIndex(names), root.Mkdir(dir, 0o700)); err != nil {
		return nil, err
	}
	top, err := root.OpenRoot(dir)
	if err != nil {
		return nil, err
	}
	s.tree = newTree(top, entries)
	for _, l := range leftovers {
		if err := s.tree.kept.adopt(l, s.name); err != nil {
			return nil, err
		}
	}
	return s.tree, nil
}

// Saved is where Commit has put an item.
type Saved struct {
	Name, Path string
}

// Commit durably moves all top-level entries to the target, or none. An entry whose name is taken gets a
// numbered variant of it. Before it moves anything, it calls ready, whose error it returns.
func (s *Stage) Commit(ready func() error) (saved []Saved, err error) {
	if err := s.tree.sync(s.handle); err != nil {
		return nil, err
	}
	if err := ready(); err != nil {
		return nil, err
	}
	root, staged := s.target.root, func(n *node) string { return filepath.Join(s.name, treeDir, n.name) }
	moved, own := make(map[*node]string), make(map[string]bool)
	defer func() {
		if err != nil {
			for top, name := range moved {
				err = errors.Join(err, root.Rename(name, staged(top)))
			}
		}
	}()
	for _, top := range s.tree.tops {
		own[top.name] = true
	}
	for _, top := range s.tree.tops {
		name, err := top.name, fs.ErrExist
		if !strings.HasPrefix(name, stagePrefix) { // or a later transfer would take it for a stage
			err = renameNew(root, staged(top), name)
		}
		for n := 2; errors.Is(err, fs.ErrExist); n++ {
			if name = files.NumberedName(top.name, n); !own[name] {
				err = renameNew(root, staged(top), name)
			}
		}
		if err != nil {
			return nil, err
		}
		moved[top], saved = name, append(saved, Saved{top.offered, s.target.path(name)})
	}
	if err := s.target.sync(); err != nil {
		return nil, err
	}
	for _, folder := range s.tree.readOnly { // only now, because such folders can be neither moved nor removed
		path := folder.path(func(top *node) string { return moved[top] })
		if info, err := root.Stat(path); err == nil {
			_ = root.Chmod(path, info.Mode()&^0o222) // not every file system has permissions
		}
	}
	return saved, nil
}

// HasData reports whether the stage holds any data, from this transfer or an earlier one, that a later transfer could use.
func (s *Stage) HasData() bool {
	if s.link != "" {
		return s.target.downloaded(s.name) > 0
	}
	return s.tree != nil && (s.tree.hasData || s.tree.CanResume())
}

// Leave closes the stage, and leaves it for a later transfer.
func (s *Stage) Leave() {
	s.close()
	_ = s.lock.Unlock()
}

// Remove closes the stage, and removes it with all that is in it.
func (s *Stage) Remove() error {
	s.close()
	return s.target.removeStage(s.name, s.lock)
}

func (s *Stage) close() {
	if s.tree != nil {
		s.tree.close()
	}
	_ = s.handle.Close()
}

// removeStage removes the index late, so that a later transfer finishes the job if this process is killed.
func (t *Target) removeStage(name string, lock *filelock.Lock) (err error) {
	for _, part := range []string{treeDir, keptDir, downloadFile, indexFile} {
		if err == nil {
			err = t.root.RemoveAll(filepath.Join(name, part))
		}
	}
	_ = lock.Unlock() // Windows and NFS do not remove open files
	if err != nil {
		return err
	}
	// FUSE learns late that a file was closed, and until then keeps it under a hidden name.
	for tries := 1; ; tries++ {
		if err = t.root.RemoveAll(name); err == nil || tries == 10 {
			return err
		}
		time.Sleep(20 * time.Millisecond)
	}
}
