package archive

import (
	"archive/tar"
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"runtime"
	"strings"
	"time"

	"github.com/sotto-relay/sotto/internal/files"
)

// maxPath bounds the name of an entry, and so the number of folders that are open.
const maxPath = 4096

// ErrInvalid is wrapped by the errors for an entry that is refused.
var ErrInvalid = errors.New("invalid archive")

// A folder is a directory of a Stage that may still get entries.
type folder struct {
	root   *os.Root
	header *tar.Header // nil for the stage itself
	path   string      // in the archive, with a final slash; empty for the stage itself
}

// IsName reports whether name can be an entry of a directory on Unix.
func IsName(name string) bool {
	return name != "" && name != "." && name != ".." && !strings.ContainsAny(name, "/\x00")
}

// localName changes only what this system cannot store.
func localName(name string) string {
	if runtime.GOOS == "windows" {
		return files.LocalName(name)
	}
	return name
}

// Add creates an entry. Entries must come depth first, because the parent is looked up only among the
// open folders, never in the file system. So no path can lead through a link, or out of the stage.
func (s *Stage) Add(h *tar.Header, content io.Reader) error {
	dir, name := path.Split(strings.TrimSuffix(h.Name, "/"))
	if !IsName(name) || len(h.Name) > maxPath {
		return fmt.Errorf("%w: %.200q is not a valid name", ErrInvalid, h.Name)
	}
	for s.innermost().path != dir {
		if len(s.open) == 1 {
			return fmt.Errorf("%w: %q is not in a folder that precedes it", ErrInvalid, h.Name)
		}
		if err := s.closeFolder(); err != nil {
			return err
		}
	}
	parent, local := s.innermost().root, localName(name)
	perm := fs.FileMode(h.Mode).Perm()
	if dir == "" {
		s.tops = append(s.tops, top{name: local, readOnly: h.Typeflag == tar.TypeDir && perm&0o200 == 0})
	}
	switch h.Typeflag {
	case tar.TypeReg:
		if err := s.writeFile(parent, local, perm|0o400, content); err != nil {
			return err
		}
		return parent.Chtimes(local, time.Time{}, h.ModTime)
	case tar.TypeSymlink:
		return parent.Symlink(h.Linkname, local)
	case tar.TypeDir:
		if err := parent.Mkdir(local, perm|0o700); err != nil {
			return err
		}
		root, err := parent.OpenRoot(local)
		if err == nil {
			s.open = append(s.open, folder{root, h, dir + name + "/"})
		}
		return err
	}
	return fmt.Errorf("%w: %q is not a file, folder or symbolic link", ErrInvalid, h.Name)
}

func (s *Stage) innermost() folder { return s.open[len(s.open)-1] }

// closeFolder gives the innermost folder its date and permissions, now that it is complete.
func (s *Stage) closeFolder() error {
	f := s.innermost()
	s.open = s.open[:len(s.open)-1]
	defer f.root.Close()
	err := f.root.Chtimes(".", time.Time{}, f.header.ModTime)
	if err == nil && f.header.Mode&0o200 == 0 && len(s.open) > 1 { // one at the top must first be moved
		err = makeReadOnly(f.root, ".")
	}
	if err == nil && s.syncEach {
		err = files.SyncDir(f.root.Name())
	}
	return err
}

func makeReadOnly(root *os.Root, name string) error {
	info, err := root.Stat(name)
	if err != nil {
		return err
	}
	return root.Chmod(name, info.Mode()&^0o222)
}

func (s *Stage) writeFile(dir *os.Root, name string, perm fs.FileMode, content io.Reader) error {
	f, err := dir.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, perm)
	if err != nil {
		return err
	}
	s.buffer.Reset(&eagerFile{file: f})
	_, err = s.buffer.ReadFrom(content)
	if err = cmp.Or(err, s.buffer.Flush()); err == nil && s.syncEach {
		err = files.Sync(f)
	}
	return cmp.Or(err, f.Close())
}

// An eagerFile has the disk work while more data arrives, so that little is left for the final sync.
type eagerFile struct {
	file             *os.File
	written, started int64
}

func (f *eagerFile) Write(b []byte) (int, error) {
	const step = 8 << 20
	n, err := f.file.Write(b)
	if f.written += int64(n); f.written-f.started >= step {
		startWriteback(f.file, f.started, f.written-f.started)
		f.started = f.written
	}
	return n, err
}
