package main

import (
	"archive/tar"
	"context"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path"
	"path/filepath"
)

// spool collects what write produces in a temporary file, because a transfer begins with the size
// and hash of its content. If ctx ends first, write fails at its next output.
func spool(ctx context.Context, name string, write func(io.Writer) error) (item, error) {
	f, err := os.CreateTemp("", "sotto-send-")
	if err != nil {
		return item{}, fmt.Errorf("%w; set TMPDIR to a writable directory", err)
	}
	_ = os.Remove(f.Name()) // where open files can be removed, a crash then leaves no plaintext behind
	it := item{name: name, spool: f}
	done := make(chan error, 1)
	go func() { done <- write(f) }()
	select {
	case err = <-done:
	case <-ctx.Done():
		err = errInterrupted
	}
	if err == nil {
		it.size, err = f.Seek(0, io.SeekCurrent)
	}
	if err != nil {
		removeSpools(it)
		return item{}, fmt.Errorf("collecting %s in the temporary directory (TMPDIR): %w", name, err)
	}
	return it, nil
}

func removeSpools(items ...item) {
	for _, it := range items {
		if it.spool != nil {
			_ = it.spool.Close()
			_ = os.Remove(it.spool.Name())
		}
	}
}

func copyFile(w io.Writer, path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	_, err = io.Copy(w, f)
	return err
}

// folderName returns the name of dir, which may be given as "." or "..".
func folderName(dir string) string {
	abs, err := filepath.Abs(dir)
	if err != nil || filepath.Dir(abs) == abs {
		return "folder"
	}
	return filepath.Base(abs)
}

// writeTar archives dir under the name top. Symbolic links within it are not followed.
func (p *program) writeTar(w io.Writer, dir, top string) error {
	dir, err := filepath.EvalSymlinks(dir)
	if err != nil {
		return err
	}
	archive := tar.NewWriter(w)
	err = filepath.Walk(dir, func(file string, info fs.FileInfo, err error) error {
		if err != nil {
			return err
		}
		if info.Mode().Type()&^(fs.ModeDir|fs.ModeSymlink) != 0 {
			p.complain("%s is left out: it is not a file, folder or link", file)
			return nil
		}
		rel, err := filepath.Rel(dir, file)
		if err != nil {
			return err
		}
		return addToTar(archive, file, path.Join(top, filepath.ToSlash(rel)), info)
	})
	if err != nil {
		return err
	}
	return archive.Close()
}

func addToTar(archive *tar.Writer, file, name string, info fs.FileInfo) (err error) {
	h := &tar.Header{Name: name, Mode: int64(info.Mode().Perm()), ModTime: info.ModTime()}
	switch {
	case info.IsDir():
		h.Typeflag, h.Name = tar.TypeDir, name+"/"
	case info.Mode().IsRegular():
		h.Typeflag, h.Size = tar.TypeReg, info.Size()
	default:
		h.Typeflag = tar.TypeSymlink
		if h.Linkname, err = os.Readlink(file); err != nil {
			return err
		}
	}
	if err := archive.WriteHeader(h); err != nil || h.Typeflag != tar.TypeReg {
		return err
	}
	return copyFile(archive, file)
}
