package archive

import (
	"io"
	"os"
	"path/filepath"

	"github.com/sotto-relay/sotto/internal/files"
)

// This file has what a Stage does for a link, whose content is collected in one file until it has been verified.

// SetLink makes s the stage of the link with this fingerprint. Only the leftovers of that link match it.
func (s *Stage) SetLink(fingerprint string) { s.link = fingerprint }

// OpenDownload returns the file for the link's content, which has that of the largest leftover, and removes the
// leftovers. names describe it to later transfers. The caller must close the file before any further step.
func (s *Stage) OpenDownload(names [][]byte, leftovers []*Leftover) (*os.File, error) {
	if err := s.writeIndex(names); err != nil {
		return nil, err
	}
	root, file := s.target.root, filepath.Join(s.name, downloadFile)
	var largest int64
	for _, l := range leftovers {
		if l.Size > largest {
			if err := root.Rename(filepath.Join(l.name, downloadFile), file); err != nil {
				return nil, err
			}
			largest = l.Size
		}
		if err := s.target.removeStage(l.name, l.lock); err != nil {
			return nil, err
		}
	}
	return files.OpenIn(root, file, os.O_RDWR|os.O_CREATE, 0o666)
}

// WriterAt returns a writer that continues a download at an offset, and leaves little for the final sync.
func WriterAt(download *os.File, offset int64) io.Writer {
	return &downloadWriter{outFile{file: download, offset: offset, flushed: offset}}
}

type downloadWriter struct{ outFile }

func (w *downloadWriter) Write(b []byte) (int, error) {
	if err := w.write(b); err != nil {
		return 0, err
	}
	return len(b), nil
}

// AddDownload makes the download, which must have been synced, an entry at the top of the tree.
func (s *Stage) AddDownload(name string) error {
	stored, err := createUnderAnyName(name, func(name string) error {
		return renameNew(s.target.root, filepath.Join(s.name, downloadFile), filepath.Join(s.name, treeDir, name))
	})
	if err != nil {
		return err
	}
	if s.tree.tops = append(s.tree.tops, &node{name: stored, offered: name}); stored != name {
		return s.tree.Renamed(name, stored)
	}
	return nil
}

// downloaded returns the size of the download in a stage, or zero if it has none.
func (t *Target) downloaded(stage string) int64 {
	info, err := t.root.Lstat(filepath.Join(stage, downloadFile))
	if err != nil || !info.Mode().IsRegular() {
		return 0
	}
	return info.Size()
}
