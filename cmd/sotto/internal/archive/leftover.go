package archive

import (
	"encoding/json"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/filelock"
)

// A Leftover is the stage of another transfer in the same Target.
type Leftover struct {
	Path    string
	Names   [][]byte // of its items; nil if another release has made it
	Others  [][]byte // those of them that are not being offered again
	Matches bool     // one of them is
	InUse   bool     // by another process

	// Size and Files are measured only if it can be resumed.
	Size, Files int64

	target *Target
	name   string
	lock   *filelock.Lock // held if it can be resumed
}

// CanResume reports whether the leftover can be passed to [Stage.Begin].
func (l *Leftover) CanResume() bool { return l.lock != nil }

// Release lets other processes use a leftover that has not been taken over.
func (l *Leftover) Release() {
	if l.lock != nil {
		_ = l.lock.Unlock()
	}
}

// Leftovers returns the other stages of this user in the target, for an offer of these names. It removes
// those that are abandoned and have nothing to resume. Each result must be released.
func (s *Stage) Leftovers(names [][]byte) (found []*Leftover) {
	offered := make(map[string]bool)
	for _, name := range names {
		offered[string(name)] = true
	}
	t := s.target
	own, err := s.handle.Stat()
	if err != nil {
		return nil
	}
	entries, _ := readDir(t.root, ".") // a folder can be writable without being readable
	for _, d := range entries {
		if !d.IsDir() || !strings.HasPrefix(d.Name(), stagePrefix) || d.Name() == s.name {
			continue
		}
		if info, err := t.root.Lstat(d.Name()); err != nil || !sameOwner(info, own) { // who could change the files later
			continue
		}
		l := &Leftover{Path: t.path(d.Name()), target: t, name: d.Name()}
		content, ok := l.readIndex()
		if !ok {
			found = append(found, l)
			continue
		}
		l.Names = content.Names
		l.Others = slices.DeleteFunc(slices.Clone(l.Names), func(name []byte) bool { return offered[string(name)] })
		l.Matches = len(l.Others) < len(l.Names)
		if content.Link != "" || s.link != "" {
			l.Others, l.Matches = nil, content.Link == s.link
		}
		lock := filelock.New(filepath.Join(l.Path, lockFile))
		switch locked, err := lock.TryLock(); {
		case !locked:
			l.InUse = err == nil
		case len(l.Names) == 0:
			_ = t.removeStage(l.name, lock) // the next transfer tries again
			continue
		case l.Matches && s.link != "":
			l.lock, l.Size = lock, t.downloaded(l.name)
		case l.Matches:
			l.lock = lock
			l.measure()
		default:
			_ = lock.Unlock()
		}
		found = append(found, l)
	}
	return found
}

// readIndex fails unless the folder looks like a stage of this release. It may be one that somebody has sent,
// and locking would follow a link.
func (l *Leftover) readIndex() (content index, ok bool) {
	if lock, err := l.target.root.Lstat(filepath.Join(l.name, lockFile)); err != nil || TypeOf(filepath.Join(l.Path, lockFile), lock.Mode()) != File {
		return index{}, false
	}
	data, err := l.target.root.ReadFile(filepath.Join(l.name, indexFile))
	ok = err == nil && json.Unmarshal(data, &content) == nil && (content.Version == indexVersion || content.Version == linkIndexVersion && content.Link != "")
	return content, ok
}

func (l *Leftover) measure() {
	_ = l.eachFile(func(_ string, info fs.FileInfo, _ string) error { // the result is an estimate
		l.Size, l.Files = l.Size+roomOf(info), l.Files+1
		return nil
	})
}

// eachFile calls visit with the path of each file within the target, its description, and its path within the tree. That
// is empty for a file of a still earlier transfer.
func (l *Leftover) eachFile(visit func(file string, info fs.FileInfo, path string) error) error {
	var walk func(dir, path string) error
	walk = func(dir, path string) error {
		entries, err := readDir(l.target.root, dir)
		for i := 0; i < len(entries) && err == nil; i++ {
			name := entries[i].Name()
			file, path := filepath.Join(dir, name), path+"/"+name
			within, inTree := strings.CutPrefix(path, "/"+treeDir+"/")
			switch t := TypeOf(l.target.path(file), entries[i].Type()); {
			case t == Folder:
				err = walk(file, path)
			case t == File && (inTree || path == "/"+keptDir+"/"+name):
				var info fs.FileInfo
				if info, err = entries[i].Info(); err == nil && inTree {
					err = visit(file, info, within)
				} else if err == nil {
					err = visit(file, info, "")
				}
			}
		}
		return err
	}
	return walk(l.name, "")
}

func readDir(root *os.Root, name string) ([]fs.DirEntry, error) {
	dir, err := root.Open(name)
	if err != nil {
		return nil, err
	}
	defer dir.Close()
	return dir.ReadDir(-1)
}
