package blob

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/sotto-relay/sotto/internal/input"
)

// ErrSkipped means that [Dir.Backup] has copied everything except the segments that it could not read.
var ErrSkipped = errors.New("blob: unreadable segments were left out of the backup")

// Backup copies the segments durably to the new directory target, whose parent must exist. It uses hard
// links where possible. Segments that are put or deleted meanwhile may or may not be included. If d's own
// directory does not exist, Backup does nothing. After an error that does not wrap [ErrSkipped], the caller
// should remove target.
func (d *Dir) Backup(ctx context.Context, target string) error {
	info, err := os.Stat(d.root)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	} else if !info.IsDir() {
		return fmt.Errorf("blob: %s is not a directory; move it away", d.root)
	}
	var skipped error
	skip := func(err error) bool {
		if !d.isUnreadable(err) {
			return false
		}
		skipped = fmt.Errorf("%w: %w", ErrSkipped, err)
		return true
	}
	var visit func(string, fs.FileInfo) error
	visit = func(name string, info fs.FileInfo) error {
		to := filepath.Join(target, filepath.FromSlash(name))
		if !info.IsDir() {
			// Put never changes a file. It may replace one, which can then be listed twice.
			if err := os.Link(d.path(name), to); err == nil || errors.Is(err, fs.ErrExist) {
				return nil
			}
			return copyFile(d.path(name), to)
		}
		if err := os.Mkdir(to, 0o700); err != nil && (name == "." || !errors.Is(err, fs.ErrExist)) {
			return err
		}
		if err := d.each(ctx, name, visit, skip); err != nil {
			return err
		}
		return d.syncDir(to)
	}
	if err := visit(".", info); err != nil {
		return err
	}
	if err := d.syncDir(filepath.Dir(filepath.Clean(target))); err != nil {
		return err
	}
	return skipped
}

// isUnreadable reports whether err is a lasting fault of something in d, rather than of a backup's target or of the process.
func (d *Dir) isUnreadable(err error) bool {
	if errno, ok := errors.AsType[syscall.Errno](err); ok && errno.Temporary() {
		return false
	}
	failed, ok := errors.AsType[*fs.PathError](err)
	return ok && strings.HasPrefix(failed.Path, d.root+string(filepath.Separator))
}

// copyFile makes a synced copy of a file, unless that is missing.
func copyFile(from, to string) error {
	source, err := input.Open(from)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	defer source.Close()
	f, err := os.OpenFile(to, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	// The wrapper prevents a copy within the kernel, whose errors do not say which of the files has failed.
	_, err = io.Copy(f, struct{ io.Reader }{source})
	return syncAndClose(f, err)
}
