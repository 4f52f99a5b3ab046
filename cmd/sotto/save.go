package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/sotto-relay/sotto/internal/atomicfile"
	"github.com/sotto-relay/sotto/relay/client"
)

// findDir finds the default directory for files.
func (r *collection) findDir() error {
	if r.dir != "" {
		return nil
	}
	dir, err := configFile("files")
	if err != nil {
		return fmt.Errorf("%w; choose a directory with --dir", err)
	}
	r.dir = dir
	return nil
}

// checkRoom returns nil if a file is within the limits and the directory is ready for it.
func (r *collection) checkRoom(ctx context.Context, o client.FileOffer) error {
	err := client.ErrFileLimit
	if r.maxFile > 0 && r.maxDir > 0 && o.Size <= r.maxFile {
		if err := makeDir(r.dir); err != nil {
			return err
		}
		_, err = client.SaveTo(r.dir, client.SaveLimits{Size: r.maxFile, Total: r.maxDir})(ctx, o)
	}
	if errors.Is(err, client.ErrFileLimit) {
		return fmt.Errorf("it is larger than --max-file, or %s would be larger than --max-dir; raise the limit to receive it", r.dir)
	}
	return err
}

// save writes a file that came in, if it is within the limits, and returns where.
func (r *collection) save(l *client.Letter) (string, error) {
	offer := client.FileOffer{From: l.From, Name: l.Name, Size: int64(len(l.Data))}
	if err := r.checkRoom(context.Background(), offer); err != nil {
		return "", err
	}
	name, err := saveNew(r.dir, l.Name, l.Data)
	return filepath.Join(r.dir, name), err
}

// saveNew durably writes a new file into dir, and nothing outside of it, under name or a numbered
// variant. The file gets that name only when it is complete.
func saveNew(dir, name string, data []byte) (string, error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return "", err
	}
	defer root.Close()
	f, err := os.CreateTemp(dir, ".sotto-*.part")
	if err != nil {
		return "", err
	}
	_, err = f.Write(data)
	if err = cmp.Or(err, syncFile(f), f.Close()); err == nil {
		name, err = atomicfile.RenameUnused(root, filepath.Base(f.Name()), name)
	}
	if err != nil {
		_ = os.Remove(f.Name())
		return "", err
	}
	return name, atomicfile.SyncDir(dir)
}

// makeDir durably creates dir and its parents, unless they exist.
func makeDir(dir string) error {
	parent := filepath.Dir(filepath.Clean(dir))
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) || parent == dir {
		return err
	}
	return cmp.Or(makeDir(parent), os.MkdirAll(dir, 0o700), atomicfile.SyncDir(parent))
}

// syncFile flushes f to the disk, if its file system supports that.
func syncFile(f *os.File) error {
	err := f.Sync()
	if errors.Is(err, errors.ErrUnsupported) || errors.Is(err, syscall.EINVAL) {
		return nil
	}
	return err
}
