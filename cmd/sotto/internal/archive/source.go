package archive

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/sotto-relay/sotto/internal/files"
)

// Some of the reasons for which an entry is left out.
var (
	ErrSpecial  = errors.New("it is not a file, folder or link")
	ErrVanished = errors.New("it was removed in the meantime")
	ErrGrown    = errors.New("it has grown since it was offered")
	ErrAppended = errors.New("it grew while it was being read")

	errAppeared = errors.New("it was not there when the offer was made")
	errChanged  = errors.New("it changed while it was being read")
	errReplaced = errors.New("it was replaced with something of another type")
	errNoSize   = errors.New("its file system does not tell its size; send it through a pipe")
)

// A source is an entry of the local file system that has been opened for reading.
type source struct {
	Entry
	file     *os.File      // of a File
	children []fs.DirEntry // of a Folder, sorted by name
}

// BaseName returns the name of a file or folder, which may be given as "." or "..".
func BaseName(file string) string {
	abs, err := filepath.Abs(file)
	if err != nil || filepath.Dir(abs) == abs {
		return "folder"
	}
	return filepath.Base(abs)
}

// TypeOf returns the type of a file that has this mode, or zero for a special file. On Windows, junctions
// and the placeholders of cloud storage are irregular, and only the former can be read as links.
func TypeOf(file string, mode fs.FileMode) Type {
	switch {
	case mode.IsDir():
		return Folder
	case mode.IsRegular():
		return File
	case mode.Type() == fs.ModeSymlink:
		return Link
	case mode.Type() != fs.ModeIrregular:
		return 0
	}
	if _, err := os.Readlink(file); err == nil {
		return Link
	}
	return File
}

// IsGenerated reports whether a regular file has another length than the size that its file system tells.
// Those in /proc claim to be empty, and those in /sys to have one page.
func IsGenerated(file string) bool {
	s, err := openSource(file, "", File)
	if err != nil {
		return false
	}
	defer s.close()
	last := max(s.Size-1, 0)
	n, _ := s.file.ReadAt(make([]byte, 2), last)
	return last+int64(n) != s.Size && s.changed() == nil
}

// openSource opens a file of type t. Its error is a reason to leave the entry out, and has no local path.
func openSource(file, path string, t Type) (_ *source, err error) {
	s := &source{Entry: Entry{Path: path, Type: t}}
	var info fs.FileInfo
	switch t {
	case File:
		// This does not block if the file has been replaced with a named pipe.
		if s.file, err = os.OpenFile(file, os.O_RDONLY|syscall.O_NONBLOCK, 0); err == nil {
			info, err = s.file.Stat()
		}
	case Folder:
		if s.children, err = os.ReadDir(file); err == nil {
			info, err = os.Stat(file)
		}
	case Link:
		if s.Target, err = os.Readlink(file); err == nil {
			info, err = os.Lstat(file)
		}
	default:
		return nil, ErrSpecial
	}
	switch {
	case err != nil:
		err = unreadable(err)
	case len(path) >= MaxPath:
		err = errors.New("its path is too long")
	case t == File && info.Mode().Type()&^fs.ModeIrregular != 0:
		err = errReplaced
	}
	if err != nil {
		s.close()
		return nil, err
	}
	s.Perm, s.ModTime, s.Target = info.Mode().Perm(), info.ModTime(), filepath.ToSlash(s.Target)
	if t == File {
		s.Size = info.Size()
	}
	return s, nil
}

// has reports whether the folder had an entry of this name when it was opened.
func (s *source) has(name string) bool {
	_, found := slices.BinarySearchFunc(s.children, name, func(d fs.DirEntry, name string) int { return strings.Compare(d.Name(), name) })
	return found
}

func (s *source) close() {
	if s.file != nil {
		_ = s.file.Close() // it was only read
	}
}

func unreadable(err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		return ErrVanished
	}
	return fmt.Errorf("it cannot be read: %w", files.WithoutPath(err))
}

// holes returns how many bytes of a file are in pages that hold no data.
func (s *source) holes() int64 {
	if s.Size <= PageSize {
		return 0
	}
	holes := s.Size
	for at := int64(0); at < s.Size; {
		start, end := nextData(s.file, at, s.Size)
		at = min((end+PageSize-1)/PageSize*PageSize, s.Size)
		if start < end {
			holes -= at - start/PageSize*PageSize
		}
	}
	return holes
}

// changed returns a reason if the file is no longer what was read.
func (s *source) changed() error {
	info, err := s.file.Stat()
	switch {
	case err != nil:
		return unreadable(err)
	case info.Size() > s.Size:
		return ErrAppended
	case info.Size() < s.Size, !info.ModTime().Equal(s.ModTime):
		return errChanged
	}
	return nil
}
