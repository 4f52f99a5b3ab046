package disk

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/sotto-relay/sotto/internal/files"
)

// Backup writes a consistent copy of the store to dir, which must not exist, while the store stays in
// use. The copy has every change that was durable before the call, and [Open] opens it. On the same
// file system, the two share their immutable files through hard links. No file of the copy has the
// former data of an entry that was replaced before the call.
//
// The segments of [DB.Files] are copied after the database. Their deletion waits meanwhile, so the copy has all
// segments that its database refers to, provided that a record is changed before its segments are deleted.
// Segments that cannot be read are left out, with a warning in the log.
//
// After an error, dir is removed. If the process ends during the call, Open refuses the copy. A
// failure of the destination does not affect the store.
func (db *DB) Backup(ctx context.Context, dir string) (err error) {
	fsys := db.o.FS
	if fsys == vfs.Default {
		if dir, err = filepath.Abs(dir); err != nil {
			return err
		}
	}
	if _, err := fsys.Stat(dir); err == nil {
		return fmt.Errorf("inbox store: cannot write a backup to %s: %w", dir, fs.ErrExist)
	} else if !errors.Is(err, fs.ErrNotExist) {
		return unwritable(dir, err)
	}
	target := &backupTarget{dir: dir}
	var cancel context.CancelFunc
	target.ctx, cancel = context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(db.engine.ctx, cancel)() // Close waits for the checkpoint
	if !db.engine.fs.backup.CompareAndSwap(nil, target) {
		return errors.New("inbox store: another backup is in progress; try again when it has finished")
	}
	defer db.engine.fs.backup.Store(nil)

	if err := db.scrub(target.ctx); err != nil {
		return err
	}
	release := db.files().holdDeletions()
	defer release()
	if _, err := fsys.Stat(incompleteFile(dir)); err != nil { // otherwise the caller has made it, and removes it
		defer func() { _ = fsys.Remove(incompleteFile(dir)) }()
		if err := markIncomplete(fsys, dir); err != nil {
			return unwritable(dir, err)
		}
	}
	if err = makeDir(fsys, dir); err != nil {
		err = unwritable(dir, err)
	} else if err = db.newMarker(stateBackup).write(fsys, dir); err == nil {
		err = db.checkpoint(target.ctx, fsys.PathJoin(dir, dbName))
	}
	if err == nil {
		err = db.files().backup(target.ctx, fsys.PathJoin(dir, filesName))
	}
	if err == nil {
		err = db.newMarker(stateReady).write(fsys, dir) // the version may have risen meanwhile
	}
	if err != nil {
		_ = fsys.RemoveAll(fsys.PathJoin(dir, dbName)) // first, so that the marker warns until the end
		_ = fsys.RemoveAll(fsys.PathJoin(dir, filesName))
		_ = fsys.RemoveAll(dir)
	}
	return err
}

// incompleteFile returns the path of the file that keeps Open from taking dir for a new store, until dir
// has a marker.
func incompleteFile(dir string) string { return filepath.Clean(dir) + files.IncompleteSuffix }

func markIncomplete(fsys vfs.FS, dir string) error {
	path := incompleteFile(dir)
	if err := makeDir(fsys, fsys.PathDir(path)); err != nil {
		return err
	}
	f, err := fsys.Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	return errors.Join(f.Close(), syncDir(fsys, fsys.PathDir(path)))
}

// checkpoint flushes the log to tables, and copies those to path.
func (db *DB) checkpoint(ctx context.Context, path string) (err error) {
	if err := db.engine.enter(); err != nil {
		return err
	}
	defer db.engine.leave(&err)
	defer db.engine.recover()
	if err := db.engine.flush(ctx); err != nil {
		return err
	}
	if err = db.copyTables(path); err == nil {
		err = removeLogs(db.o.FS, path)
	}
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case err != nil:
		return unwritable(path, err)
	}
	return nil
}

// copyTables writes Pebble's checkpoint. Pebble panics if it cannot sync the new directory, which is no
// reason for the store to fail.
func (db *DB) copyTables(path string) (err error) {
	defer func() {
		p := recover()
		if cause, ok := p.(error); ok {
			err = cause
		} else if p != nil {
			panic(p)
		}
	}()
	return db.engine.pebble.Checkpoint(path)
}

// removeLogs removes the logs of a checkpoint. They hold only changes made since the flush, and were
// copied while Pebble was writing to them. Such a copy of a recycled log can have old bytes before new
// ones, which Open would take for damage.
func removeLogs(fsys vfs.FS, dir string) error {
	names, err := fsys.List(dir)
	if err != nil {
		return err
	}
	for _, name := range names {
		if isLog(name) {
			if err := fsys.Remove(fsys.PathJoin(dir, name)); err != nil {
				return err
			}
		}
	}
	return syncDir(fsys, dir)
}

// A backupTarget is the directory of a running backup. Pebble writes it through the store's guard,
// which must neither wait for room there nor take its errors for a failure of the store.
type backupTarget struct {
	ctx context.Context // no file is created once it is done
	dir string
}

// contains reports whether name is in the directory. t may be nil.
func (t *backupTarget) contains(name string) bool {
	if t == nil {
		return false
	}
	rest, ok := strings.CutPrefix(name, t.dir)
	return ok && (rest == "" || rest[0] == '/' || rest[0] == filepath.Separator)
}
