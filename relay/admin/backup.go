package admin

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/sotto-relay/sotto/internal/atomicfile"
)

// A Backupper is a store that can copy itself while it is in use. *disk.DB implements it.
type Backupper interface {
	// Backup creates dir and writes the copy there. After an error, it removes dir.
	Backup(ctx context.Context, dir string) error
}

// Backup writes the relay's identity to dir/identity and a copy of its store to dir/store, which is the
// layout of sotto serve --data. The copy has every message, retained value and ban that was stored before
// the call. dir must be empty or absent; after an error, it is left as it was.
func (a *Admin) Backup(ctx context.Context, dir string) (err error) {
	switch {
	case a.srv.Cluster != nil:
		return errors.New("a cluster keeps its data in its database; back that up with pg_dump, and keep a copy of the identity file")
	case a.config.Store == nil || a.config.Identity == nil:
		return errors.New("the relay has no store on disk that it could back up; start it with --data DIR")
	case !a.backingUp.TryLock():
		return errors.New("another backup is in progress; try again when it has finished")
	}
	defer a.backingUp.Unlock()
	created, err := prepareDirectory(dir)
	if err != nil {
		return err
	}
	if err := a.writeBackup(ctx, dir); err != nil {
		if created {
			_ = os.Remove(dir)
		}
		a.log.Warn("admin: a backup has failed", "dir", dir, "err", err)
		return fmt.Errorf("the backup has failed: %w", err)
	}
	a.log.Info("admin: wrote a backup", "dir", dir)
	return nil
}

// writeBackup writes the store last, because that marks itself as incomplete until it is done.
func (a *Admin) writeBackup(ctx context.Context, dir string) error {
	if err := a.srv.SaveRetained(ctx); err != nil {
		return fmt.Errorf("cannot save the retained values: %w", err)
	}
	identity := filepath.Join(dir, "identity")
	if err := a.config.Identity.Save(identity); err != nil {
		return err
	}
	err := a.config.Store.Backup(ctx, filepath.Join(dir, "store"))
	if err != nil {
		_ = os.Remove(identity)
	}
	return err
}

// prepareDirectory makes sure that dir exists and is empty.
func prepareDirectory(dir string) (created bool, err error) {
	entries, err := os.ReadDir(dir)
	if created = errors.Is(err, fs.ErrNotExist); created {
		if err = os.MkdirAll(dir, 0o700); err == nil {
			err = atomicfile.SyncDir(filepath.Dir(dir))
		}
	}
	if err != nil {
		return false, fmt.Errorf("cannot use the backup directory: %w; choose one that the relay's process can write", err)
	}
	for _, entry := range entries {
		if entry.Name() != "lost+found" { // dir may be the root of a file system
			return false, fmt.Errorf("the backup directory %s is not empty; choose a new one", dir)
		}
	}
	return created, nil
}
