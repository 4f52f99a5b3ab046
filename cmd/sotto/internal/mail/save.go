package mail

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/console"
	"github.com/sotto-relay/sotto/internal/files"
	"github.com/sotto-relay/sotto/relay/client"
)

// A Folder is where received files are saved.
type Folder struct {
	Dir             string
	MaxFile, MaxDir int64 // in bytes

	dirErr error // why there is no default directory

	once   sync.Once
	saveTo func(context.Context, client.FileOffer) (string, error) // reused, since it caches a scan of Dir
}

// findDir sets the default directory for files. If there is none, that is an error only once a file
// arrives.
func (r *receiver) findDir() {
	if r.Dir != "" {
		return
	}
	dir, err := r.Console.ConfigFile("files")
	if err != nil {
		r.dirErr = fmt.Errorf("%w; choose a directory with --dir", err)
		return
	}
	r.Dir = dir
}

// maxDirFiles is how many files --dir may hold.
const maxDirFiles = 10_000

// A limitError names the limit that a file exceeds, and the remedy.
type limitError string

func (e limitError) Error() string { return string(e) }

func (limitError) Unwrap() error { return client.ErrFileLimit }

// checkRoom returns nil if a file is within the limits and the directory is ready for it.
func (r *Folder) checkRoom(ctx context.Context, o client.FileOffer) error {
	overMaxDir := limitError(fmt.Sprintf("%s would be larger than --max-dir (%s); move files away or raise that limit", r.Dir, console.InUnits(r.MaxDir)))
	switch {
	case r.dirErr != nil:
		return r.dirErr
	case r.MaxFile == 0:
		return limitError("--max-file 0 refuses all files; raise that limit")
	case o.Size > r.MaxFile:
		return limitError(fmt.Sprintf("it is larger than --max-file (%s); raise that limit", console.InUnits(r.MaxFile)))
	case r.MaxDir == 0:
		return overMaxDir
	}
	if err := files.MakeDir(r.Dir); err != nil {
		return err
	}
	r.once.Do(func() {
		r.saveTo = client.SaveTo(r.Dir, client.SaveLimits{Size: r.MaxFile, Total: r.MaxDir, Files: maxDirFiles})
	})
	_, err := r.saveTo(ctx, o)
	if !errors.Is(err, client.ErrFileLimit) {
		return err
	}
	if entries, _ := os.ReadDir(r.Dir); len(entries) >= maxDirFiles {
		return limitError(fmt.Sprintf("%s has reached the limit of %d files; move some away or choose another --dir", r.Dir, maxDirFiles))
	}
	return overMaxDir
}

// whyUnsaved returns the cause of err with its remedy, and whether it lies on this side.
func (r *receiver) whyUnsaved(err error) (cause string, isOurs bool) {
	var (
		limit limitError
		path  *fs.PathError
		link  *os.LinkError
	)
	const unwritable = "cannot write to %s: %v; correct that or choose another --dir"
	switch {
	case r.dirErr != nil && errors.Is(err, r.dirErr):
		return r.dirErr.Error(), true
	case errors.As(err, &limit):
		return limit.Error(), true
	case errors.Is(err, client.ErrFileDiskFull), files.IsDiskFull(err):
		return fmt.Sprintf("no space left on the disk of %s; free some space there", r.Dir), true
	case errors.As(err, &path):
		return fmt.Sprintf(unwritable, r.Dir, path.Err), true
	case errors.As(err, &link):
		return fmt.Sprintf(unwritable, r.Dir, link.Err), true
	case errors.Is(err, client.ErrFileRoom):
		return fmt.Sprintf("too many transfers are in progress (at most %d, and %d of one sender); wait for them to end", maxTransfers, maxTransfersPerSender), true
	}
	return err.Error(), false
}

// Save writes a file under a local name or a numbered variant, and returns its path. If the file
// exceeds a limit, the error wraps client.ErrFileLimit.
func (r *Folder) Save(ctx context.Context, name string, size int64, content io.Reader) (string, error) {
	if err := r.checkRoom(ctx, client.FileOffer{Name: name, Size: size}); err != nil {
		return "", err
	}
	name, err := saveNew(r.Dir, name, content)
	return filepath.Join(r.Dir, name), err
}

// saveNew durably writes a new file into dir, and nothing outside of it, under name or a numbered
// variant. The file gets that name only when it is complete.
func saveNew(dir, name string, content io.Reader) (string, error) {
	root, err := os.OpenRoot(dir)
	if err != nil {
		return "", err
	}
	defer root.Close()
	f, err := os.CreateTemp(dir, anyPartial)
	if err != nil {
		return "", err
	}
	_, err = io.Copy(f, content)
	if err = cmp.Or(err, files.Sync(f), f.Close()); err == nil {
		name, err = files.RenameUnused(root, filepath.Base(f.Name()), name)
	}
	if err != nil {
		_ = os.Remove(f.Name())
		return "", err
	}
	return name, files.SyncDir(dir)
}
