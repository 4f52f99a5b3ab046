package disk

import (
	"context"
	"errors"
	"fmt"
	"math"
	"path/filepath"
	"sync/atomic"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/sotto-relay/sotto/blob"
	"github.com/sotto-relay/sotto/internal/chans"
)

// Files returns the store for the contents of files: a [blob.Dir] in the subdirectory "files", or a
// [blob.Memory] if Options.FS is set. Quarantine leaves it in place. It must not be used after Close.
//
// It is also a [blob.Gauge]. Its Put fails with [blob.ErrFull] rather than leave less than twice
// Options.Reserve free, so that messages still have room when files have none.
func (db *DB) Files() blob.Store { return db.files() }

type fileStore struct {
	blob.Store
	dir     string // dir is the directory of the DB.
	o       *Options
	writing atomic.Int64 // the bytes of running Puts, which the free space may not reflect yet

	// backupDone is closed at the end of the running backup. It is nil if there is none.
	backupDone atomic.Pointer[chan struct{}]
}

func newFileStore(dir string, o *Options) *fileStore {
	s := &fileStore{Store: new(blob.Memory), dir: dir, o: o}
	if o.FS == vfs.Default {
		s.Store = blob.NewDir(filepath.Join(dir, filesName))
	}
	return s
}

// Free implements [blob.Gauge].
func (s *fileStore) Free() (bytes int64, known bool) {
	u, err := s.o.FS.GetDiskUsage(s.dir)
	if err != nil {
		return 0, false
	}
	return int64(min(u.AvailBytes-min(u.AvailBytes, 2*uint64(s.o.Reserve)), math.MaxInt64)), true
}

func (s *fileStore) Put(ctx context.Context, name string, data []byte) error {
	needed := s.writing.Add(int64(len(data)))
	defer s.writing.Add(-int64(len(data)))
	if free, known := s.Free(); known && needed > free {
		return fmt.Errorf("%w: the rest of the disk of %s is reserved for messages; free some space", blob.ErrFull, s.dir)
	}
	return s.Store.Put(ctx, name, data)
}

// Delete waits for a running backup, whose copy of the database may still refer to the segments.
func (s *fileStore) Delete(ctx context.Context, names []string) error {
	if done := s.backupDone.Load(); done != nil {
		if err := chans.Await(ctx, *done); err != nil {
			return fmt.Errorf("files cannot be deleted until the running backup has finished: %w", err)
		}
	}
	return s.Store.Delete(ctx, names)
}

// holdDeletions makes later calls of Delete wait until release is called. Only one backup at a time may call it.
func (s *fileStore) holdDeletions() (release func()) {
	done := make(chan struct{})
	s.backupDone.Store(&done)
	return func() {
		s.backupDone.Store(nil)
		close(done)
	}
}

// backup copies the segments to target, unless they are in memory.
func (s *fileStore) backup(ctx context.Context, target string) error {
	dir, ok := s.Store.(*blob.Dir)
	if !ok {
		return nil
	}
	err := dir.Backup(ctx, target)
	if errors.Is(err, blob.ErrSkipped) {
		s.o.Logger.Warn("the backup lacks stored files that cannot be read; sotto inbox check names them", "err", err)
	} else if err != nil && ctx.Err() == nil {
		return unwritable(target, err)
	}
	return ctx.Err()
}
