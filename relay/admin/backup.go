package admin

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"

	"github.com/sotto-relay/sotto/blob"
	"github.com/sotto-relay/sotto/internal/files"
)

// A Backupper is a store that can copy itself while it is in use. *disk.DB implements it.
type Backupper interface {
	// Backup creates dir and writes the copy there. After an error, it removes dir.
	Backup(ctx context.Context, dir string) error
}

// Backup writes the relay's identity to dir/identity and a copy of its store to dir/store, which is the
// layout of sotto serve --data. The copy has every message, file, retained value and ban that was stored before
// the call. dir must be empty or absent; after an error, it is left as it was. If the process ends
// during the call, disk.Open refuses dir/store.
func (a *Admin) Backup(ctx context.Context, dir string) (err error) {
	switch {
	case a.srv.Cluster != nil:
		return errors.New("a cluster keeps its data in its database; back that up with pg_dump, and keep a copy of the identity file")
	case a.config.Store == nil || a.config.Identity == nil:
		return errors.New("the relay has no store on disk that it could back up; start it without --memory, " +
			"or give an embedded relay a store that is an admin.Backupper")
	case !a.backingUp.TryLock():
		return errors.New("another backup is in progress; try again when it has finished")
	}
	defer a.backingUp.Unlock()
	dir = filepath.Clean(dir)
	created, err := prepareDirectory(dir)
	if err != nil {
		return err
	}
	if err := a.writeBackup(ctx, dir); err != nil {
		abandon(dir, created)
		a.log.Warn("admin: a backup has failed", "dir", dir, "err", err)
		return fmt.Errorf("the backup has failed: %w", err)
	}
	_ = os.Remove(filepath.Join(dir, incompleteName)) // it has no effect on a complete store
	a.log.Info("admin: wrote a backup", "dir", dir)
	return nil
}

// BacksUpFiles reports whether backups should have the contents of stored files. They do not if the relay keeps
// those outside its store, as in a bucket.
func (a *Admin) BacksUpFiles() bool {
	owner, ok := a.config.Store.(interface{ Files() blob.Store })
	return ok && a.srv.Files != nil && reflect.ValueOf(a.srv.Files).Comparable() && a.srv.Files == owner.Files()
}

// The contents of a backup's directory.
const (
	identityName   = "identity"
	storeName      = "store"
	incompleteName = storeName + files.IncompleteSuffix // exists while the others are written
)

// writeBackup writes the store last, because the backup opens as soon as that is complete.
func (a *Admin) writeBackup(ctx context.Context, dir string) error {
	if err := a.srv.SaveRetained(ctx); err != nil {
		return fmt.Errorf("cannot save the retained values: %w", err)
	}
	if err := a.config.Identity.Save(filepath.Join(dir, identityName)); err != nil {
		return err
	}
	return a.config.Store.Backup(ctx, filepath.Join(dir, storeName))
}

// prepareDirectory makes sure that dir exists, and has only the file incompleteName.
func prepareDirectory(dir string) (created bool, err error) {
	entries, err := os.ReadDir(dir)
	for _, entry := range entries {
		if entry.Name() != "lost+found" { // dir may be the root of a file system
			return false, fmt.Errorf("the backup directory %s is not empty; choose a new one", dir)
		}
	}
	_, statErr := os.Stat(dir) // on Windows, ReadDir reports a file as missing, and it would be replaced
	if created = errors.Is(statErr, fs.ErrNotExist); created {
		err = createMarked(dir)
	} else if err == nil {
		err = markIncomplete(dir)
	}
	if err != nil {
		return false, fmt.Errorf("cannot use the backup directory: %w; choose one that the relay's process can write", err)
	}
	return created, nil
}

// createMarked creates dir in one step with its mark, since an empty directory would open as a new relay.
func createMarked(dir string) error {
	parent := filepath.Dir(dir)
	if err := os.MkdirAll(parent, 0o700); err != nil {
		return err
	}
	temporary, err := os.MkdirTemp(parent, ".sotto-backup-*")
	if err != nil {
		return err
	}
	if err = markIncomplete(temporary); err == nil {
		err = os.Rename(temporary, dir)
	}
	if err != nil {
		return errors.Join(err, os.RemoveAll(temporary))
	}
	return files.SyncDir(parent)
}

func markIncomplete(dir string) error {
	if err := os.WriteFile(filepath.Join(dir, incompleteName), nil, 0o600); err != nil {
		return err
	}
	return files.SyncDir(dir)
}

// abandon undoes prepareDirectory and a failed writeBackup.
func abandon(dir string, created bool) {
	_ = os.Remove(filepath.Join(dir, identityName))
	if aside := dir + files.IncompleteSuffix; created && os.Rename(dir, aside) == nil {
		dir = aside // so that it is never empty under its own name
	}
	_ = os.Remove(filepath.Join(dir, incompleteName))
	if created {
		_ = os.Remove(dir)
	}
}
