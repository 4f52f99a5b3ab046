// Package archive writes files and folders as a tar stream, and unpacks such a stream from an
// untrusted sender.
package archive

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"strings"
	"syscall"
)

// A Packer adds files and folders to a tar archive. It leaves out special files and those that vanish,
// and stores a file once for each of its hard links.
type Packer struct {
	Tar   *tar.Writer
	Warnf func(format string, args ...any)

	// Strict makes it an error if a file changes while it is being read, unless it grows.
	Strict bool

	// Prepare, if not nil, is called before each header is written, and may change or refuse it.
	Prepare func(*tar.Header) error

	buf []byte
}

// BaseName returns the name of a file or folder, which may be given as "." or "..".
func BaseName(file string) string {
	abs, err := filepath.Abs(file)
	if err != nil || filepath.Dir(abs) == abs {
		return "folder"
	}
	return filepath.Base(abs)
}

// walk calls visit for top and everything in it, depth first, with paths relative to top. It follows no
// symbolic link but top itself. vanished is called for what is removed meanwhile.
func walk(top string, vanished func(file string), visit func(file, rel string, d fs.DirEntry) error) error {
	top, err := filepath.EvalSymlinks(top)
	if err != nil {
		return err
	}
	return filepath.WalkDir(top, func(file string, d fs.DirEntry, err error) error {
		if err == nil && file != top && d.IsDir() && strings.HasPrefix(d.Name(), stagePrefix) {
			return fs.SkipDir // the receiver may be unpacking into this very folder
		}
		if err == nil {
			rel, _ := filepath.Rel(top, file) // file is within top
			err = visit(file, rel, d)
		}
		if errors.Is(err, fs.ErrNotExist) && file != top {
			vanished(file)
			return nil
		}
		return err
	})
}

// Measure returns the bytes of content and the number of entries that [Packer.Add] would write now. It
// fails if something is unreadable.
func Measure(top string) (size, entries int64, err error) {
	err = walk(top, func(string) {}, func(file, _ string, d fs.DirEntry) error {
		switch d.Type() {
		case 0:
			f, info, err := openRegular(file)
			if err != nil {
				return err
			}
			size, entries = size+info.Size(), entries+1
			return f.Close()
		case fs.ModeDir, fs.ModeSymlink:
			entries++
		}
		return nil
	})
	return size, entries, err
}

// openRegular does not block if the file has been replaced with a named pipe.
func openRegular(file string) (*os.File, fs.FileInfo, error) {
	f, err := os.OpenFile(file, os.O_RDONLY|syscall.O_NONBLOCK, 0)
	if err != nil {
		return nil, nil, err
	}
	info, err := f.Stat()
	if err == nil && !info.Mode().IsRegular() {
		err = fmt.Errorf("%s is no longer a regular file", file)
	}
	if err != nil {
		_ = f.Close()
		return nil, nil, err
	}
	return f, info, nil
}

// Add archives a file or folder under the given name.
func (p *Packer) Add(top, name string) error {
	vanished := func(file string) { p.Warnf("%s is left out: it was removed while the folder was being read", file) }
	return walk(top, vanished, func(file, rel string, d fs.DirEntry) error {
		h := &tar.Header{Name: path.Join(name, filepath.ToSlash(rel))}
		if d.Type().IsRegular() {
			return p.addRegular(file, h)
		}
		info, err := d.Info()
		switch {
		case err != nil:
		case info.IsDir():
			h.Typeflag, h.Name = tar.TypeDir, h.Name+"/"
		case info.Mode().Type() == fs.ModeSymlink:
			h.Typeflag = tar.TypeSymlink
			h.Linkname, err = os.Readlink(file)
		default:
			p.Warnf("%s is left out: it is not a file, folder or link", file)
			return nil
		}
		if err != nil {
			return err
		}
		return p.writeHeader(h, info)
	})
}

func (p *Packer) writeHeader(h *tar.Header, info fs.FileInfo) error {
	h.Mode, h.ModTime = int64(info.Mode().Perm()), info.ModTime()
	if p.Prepare != nil {
		if err := p.Prepare(h); err != nil {
			return err
		}
	}
	return p.Tar.WriteHeader(h)
}

// addRegular archives as much of a file as it has when it is opened, since the size comes first.
func (p *Packer) addRegular(file string, h *tar.Header) error {
	f, before, err := openRegular(file)
	if err != nil {
		return err
	}
	defer f.Close()
	h.Typeflag, h.Size = tar.TypeReg, before.Size()
	if err := p.writeHeader(h, before); err != nil {
		return err
	}
	if p.buf == nil {
		p.buf = make([]byte, 128<<10)
	}
	what := "it"
	if strings.Contains(h.Name, "/") {
		what = "the folder"
	}
	switch n, err := io.CopyBuffer(p.Tar, io.LimitReader(f, h.Size), p.buf); {
	case err != nil:
		return err
	case n < h.Size:
		return fmt.Errorf("%s shrank while it was being read; send %s again", file, what)
	}
	switch after, err := f.Stat(); {
	case err != nil, after.Size() == h.Size && after.ModTime().Equal(before.ModTime()):
	case p.Strict && after.Size() <= h.Size:
		return fmt.Errorf("%s changed while it was being read; send %s again", file, what)
	default:
		p.Warnf("%s changed while it was being read; the archive has its first %d bytes", file, h.Size)
	}
	return nil
}
