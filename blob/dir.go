package blob

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"os"
	"path"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/sotto-relay/sotto/blob/internal/names"
	"github.com/sotto-relay/sotto/internal/files"
	"github.com/sotto-relay/sotto/internal/input"
)

const (
	tempName  = ".tmp" // the subdirectory for segments that are being written
	maxSynced = 4096   // how many folders a Dir remembers as durable
)

// A Dir is a durable [Store] in a directory. Each segment is a file, whose path in the directory is its
// name. Files with other names are ignored. Only one Dir at a time may use a directory.
type Dir struct {
	root       string
	rootSynced atomic.Bool        // the path to root is durable
	syncDir    func(string) error // files.SyncDir, except in tests

	mu     sync.Mutex              // keeps a folder from being removed between its creation and its first segment
	synced map[string]*atomic.Bool // whether the path from root to a folder is durable
}

var _ Store = (*Dir)(nil)

// NewDir returns the store in the directory root, which the first Put creates if necessary. It removes
// the temporary files that a crash has left there.
func NewDir(root string) *Dir {
	if abs, err := filepath.Abs(root); err == nil {
		root = abs
	}
	d := &Dir{root: root, syncDir: files.SyncDir, synced: make(map[string]*atomic.Bool)}
	_ = os.RemoveAll(d.path(tempName)) // if the directory is unusable, Put reports why
	return d
}

func (d *Dir) path(name string) string { return filepath.Join(d.root, filepath.FromSlash(name)) }

// Put implements [Store].
func (d *Dir) Put(ctx context.Context, name string, data []byte) error {
	if err := cmp.Or(names.Check(name), ctx.Err()); err != nil {
		return err
	}
	err := d.put(name, data)
	if files.IsDiskFull(err) {
		return fmt.Errorf("%w; free some disk space (%w)", ErrFull, err)
	}
	return err
}

func (d *Dir) put(name string, data []byte) error {
	if err := os.MkdirAll(d.path(tempName), 0o700); err != nil {
		return err
	}
	f, err := os.CreateTemp(d.path(tempName), "")
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	var synced *atomic.Bool
	if err = syncAndClose(f, err); err == nil {
		err = input.RetryBusy(func() (err error) {
			synced, err = d.place(f.Name(), name)
			return err
		})
	}
	if err != nil {
		_ = os.Remove(f.Name())
		d.prune(path.Dir(name))
		return err
	}
	// A folder that exists may not be durable yet, if a concurrent Put or a killed process has made it.
	folder := d.path(path.Dir(name))
	if err := d.syncDir(folder); err != nil && !errors.Is(err, fs.ErrNotExist) { // or it has been deleted already
		return err
	}
	return cmp.Or(d.syncAbove(folder, d.root, synced), d.syncAbove(d.root, "", &d.rootSynced))
}

// syncAndClose closes f, after syncing it unless err is set. It returns the first error.
func syncAndClose(f *os.File, err error) error {
	if err == nil {
		err = files.Sync(f)
	}
	return cmp.Or(err, f.Close())
}

// place renames the file temp to a segment, and returns its folder's element of d.synced.
func (d *Dir) place(temp, name string) (*atomic.Bool, error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	folder := path.Dir(name)
	if err := os.MkdirAll(d.path(folder), 0o700); err != nil {
		return nil, err
	}
	if d.synced[folder] == nil {
		if len(d.synced) == maxSynced {
			clear(d.synced)
		}
		d.synced[folder] = new(atomic.Bool)
	}
	return d.synced[folder], os.Rename(temp, d.path(name))
}

// syncAbove syncs the parents of dir, up to top or the top of the file system, and sets done. It does
// nothing if done is set already.
func (d *Dir) syncAbove(dir, top string, done *atomic.Bool) error {
	for !done.Load() && dir != top && dir != filepath.Dir(dir) {
		dir = filepath.Dir(dir)
		if err := d.syncDir(dir); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	done.Store(true)
	return nil
}

// prune removes a folder and its parents, as far as they are empty.
func (d *Dir) prune(folder string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for ; folder != "."; folder = path.Dir(folder) {
		if err := syscall.Rmdir(d.path(folder)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return
		}
		delete(d.synced, folder)
	}
}

// Get implements [Store].
func (d *Dir) Get(ctx context.Context, name string, offset int64, buf []byte) error {
	if err := cmp.Or(names.Check(name), ctx.Err()); err != nil {
		return err
	}
	f, err := input.Open(d.path(name))
	if errors.Is(err, fs.ErrNotExist) {
		return ErrNotFound
	} else if err != nil {
		return err
	}
	defer f.Close()
	if _, err = f.ReadAt(buf, offset); err == io.EOF {
		return io.ErrUnexpectedEOF
	}
	return err
}

// List implements [Store].
func (d *Dir) List(ctx context.Context, folder string) iter.Seq2[Segment, error] {
	return func(yield func(Segment, error) bool) {
		stopped := errors.New("the loop has ended")
		var visit func(string, fs.FileInfo) error
		visit = func(name string, info fs.FileInfo) error {
			if info.IsDir() {
				return d.each(ctx, name, visit, nil)
			} else if !yield(Segment{Name: name, Size: info.Size(), Stored: info.ModTime()}, nil) {
				return stopped
			}
			return nil
		}
		err := cmp.Or(names.CheckFolder(folder), ctx.Err())
		if err == nil {
			err = d.each(ctx, folder, visit, nil)
		}
		if err != nil && err != stopped {
			yield(Segment{}, err)
		}
	}
}

// each calls visit for the segments and folders that are directly in a folder, which may be missing.
// It stops at the first one that fails, unless skip is set and returns true for the error.
func (d *Dir) each(ctx context.Context, folder string, visit func(string, fs.FileInfo) error, skip func(error) bool) error {
	const batch = 256
	dir, err := input.Open(d.path(folder))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	defer dir.Close()
	for more := true; more; {
		elements, err := dir.Readdirnames(batch)
		if err != nil && err != io.EOF && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if more = len(elements) == batch; !more {
			_ = dir.Close() // or Windows would not let visit remove it
		}
		for _, element := range elements {
			if !names.Valid(element) {
				continue
			}
			name := path.Join(folder, element)
			info, err := os.Lstat(d.path(name))
			switch {
			case ctx.Err() != nil:
				return ctx.Err()
			case errors.Is(err, fs.ErrNotExist):
				continue
			case err == nil && (info.IsDir() || info.Mode().IsRegular() && folder != "."):
				err = visit(name, info)
			}
			if err != nil && (skip == nil || !skip(err)) {
				return err
			}
		}
	}
	return nil
}

// Delete implements [Store]. It also removes the directories that become empty. It does not sync, so
// segments may be back after a power cut.
func (d *Dir) Delete(ctx context.Context, segments []string) error {
	if err := names.Check(segments...); err != nil {
		return err
	}
	for i, name := range segments {
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := input.RetryBusy(func() error { return os.Remove(d.path(name)) }); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
		if i+1 == len(segments) || path.Dir(segments[i+1]) != path.Dir(name) {
			d.prune(path.Dir(name))
		}
	}
	return nil
}

// Durable returns true.
func (d *Dir) Durable() bool { return true }
