package blob

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/sotto-relay/sotto/internal/input"
)

// Backup copies the segments durably to the new directory target, whose parent must exist. It uses hard
// links where possible. Segments that are put or deleted meanwhile may or may not be included. If d's own
// directory does not exist, Backup does nothing. After an error, the caller should remove target.
func (d *Dir) Backup(ctx context.Context, target string) error {
	info, err := os.Stat(d.root)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	} else if !info.IsDir() {
		return fmt.Errorf("blob: %s is not a directory; move it away", d.root)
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
		if err := d.each(ctx, name, visit); err != nil {
			return err
		}
		return d.syncDir(to)
	}
	if err := visit(".", info); err != nil {
		return err
	}
	return d.syncDir(filepath.Dir(filepath.Clean(target)))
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
	_, err = io.Copy(f, source)
	return syncAndClose(f, err)
}
