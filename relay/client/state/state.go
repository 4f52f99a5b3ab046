// Package state keeps the state of clients in a directory that several processes can use at once.
// A [Store] is meant for client.Config.Store. It needs neither a database nor cgo.
//
// The processes share card keys, groups, contacts and the IDs of consumed letters. Each has its own
// outbox and its own unconfirmed log entries. A client that starts takes over those that ended processes
// have left, so a message is sent by one process at a time.
//
// A change is on disk when its call returns, and every process then sees it. Concurrent changes in one
// process share an fsync. The directory is locked only during a write, so an idle process delays nobody.
// A process that is suspended in the middle of a write delays the writes of the others, which fail after
// 30 seconds.
//
// Deleted and replaced values stay in the file until it is next rewritten, which happens when they take
// most of its space. Card keys are an exception: deleting one rewrites the file at once.
//
// All values are also held in memory, so a Store suits the state of clients, but not that of a relay.
// The directory must be on a local file system. To back it up, copy it; it may be in use meanwhile.
// If root uses a directory of another user, the files that it creates there belong to that user.
package state

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"os"
	"path/filepath"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/files"
	"github.com/sotto-relay/sotto/relay/client/internal/store"
)

// ErrDamaged is wrapped by the errors for a file that has been cut short or altered. Such a file is left as
// it is. A write that a crash has interrupted is not damage.
var ErrDamaged = errors.New("the file is damaged")

// A Store is an open directory. It implements [inbox.State], and is safe for concurrent use.
type Store struct {
	log    *logFile
	writer *writer
	slots  *slots
}

var _ inbox.State = (*Store)(nil)

// Open opens the state in dir, and creates the directory and its parents if necessary. Several Stores for one
// directory behave like separate processes, even if they are in the same one. The caller must close the Store.
func Open(dir string) (*Store, error) {
	dir, err := filepath.Abs(dir) // the process may change its working directory
	if err != nil {
		return nil, wrap(err)
	}
	if err := files.MakeDir(filepath.Dir(dir)); err != nil {
		return nil, wrap(err)
	}
	if err := os.MkdirAll(dir, 0o700); err != nil { // synced when the log is created
		return nil, wrap(err)
	}
	log := &logFile{path: filepath.Join(dir, logName)}
	s := &Store{log: log, writer: newWriter(dir, log), slots: newSlots(dir)}
	if err := s.writer.update(context.Background(), noChange); err != nil {
		_ = s.writer.close()
		return nil, wrap(err)
	}
	return s, nil
}

// Get implements [inbox.State].
func (s *Store) Get(ctx context.Context, bucket, key string) (value []byte, ok bool, err error) {
	b, err := s.resolve(ctx, bucket)
	if err != nil {
		return nil, false, wrap(err)
	}
	if err := s.refresh(ctx); err != nil {
		return nil, false, wrap(err)
	}
	s.log.view(func(t *table) { value, ok = t.buckets[b][key] })
	return bytes.Clone(value), ok, nil
}

// Put implements [inbox.State]. If it fails because ctx has ended, the value may still be stored.
func (s *Store) Put(ctx context.Context, bucket, key string, value []byte) error {
	b, err := s.resolve(ctx, bucket)
	if err != nil {
		return wrap(err)
	}
	put := change{kind: kindPut, bucket: b, key: key, value: bytes.Clone(value)}
	return wrap(s.writer.update(ctx, func(t *table, pending *batch) error {
		// Processes that issue a card at the same moment choose the same serial. The keys of the first must survive.
		if store.HoldsCardKeys(bucket) && pending.exists(t, b, key) {
			return store.ErrCardExists
		}
		pending.add(put)
		return nil
	}))
}

// Delete implements [inbox.State].
func (s *Store) Delete(ctx context.Context, bucket, key string) error {
	b, err := s.resolve(ctx, bucket)
	if err != nil {
		return wrap(err)
	}
	return wrap(s.writer.update(ctx, func(t *table, pending *batch) error {
		if pending.exists(t, b, key) {
			pending.add(change{kind: kindDelete, bucket: b, key: key})
		}
		return nil
	}))
}

// Range implements [inbox.State]. A client ranges over its outbox and its unconfirmed entries when it starts,
// and that is when it takes over those of ended processes.
func (s *Store) Range(ctx context.Context, bucket, from string) iter.Seq2[inbox.Item, error] {
	return func(yield func(inbox.Item, error) bool) {
		items, err := s.list(ctx, bucket, from)
		for _, item := range items {
			err = s.check(ctx)
			if err != nil {
				break
			}
			if !yield(inbox.Item{Key: item.Key, Value: bytes.Clone(item.Value)}, nil) {
				return
			}
		}
		if err != nil {
			yield(inbox.Item{}, wrap(err))
		}
	}
}

// Close implements [inbox.State]. It waits for a write that is under way, but not for other processes. It returns
// an error if the latest attempt to remove deleted values from the file has failed; nothing is lost then.
func (s *Store) Close() error {
	err := s.writer.close()
	return wrap(errors.Join(err, s.slots.close()))
}

// list returns items whose values must not be modified.
func (s *Store) list(ctx context.Context, bucket, from string) (items []inbox.Item, err error) {
	b, err := s.resolve(ctx, bucket)
	if err != nil {
		return nil, err
	}
	if b.slot == sharedSlot {
		err = s.refresh(ctx)
	} else {
		err = s.writer.update(ctx, func(t *table, pending *batch) error { return s.slots.takeOver(b, t, pending) })
	}
	if err != nil {
		return nil, err
	}
	s.log.view(func(t *table) { items = t.items(b, from) })
	return items, nil
}

// resolve returns the bucket that a name stands for in this Store, if the call may go ahead.
func (s *Store) resolve(ctx context.Context, name string) (bucketID, error) {
	if err := s.check(ctx); err != nil {
		return bucketID{}, err
	}
	if !store.IsPerProcess(name) {
		return bucketID{name, sharedSlot}, nil
	}
	return s.slots.claim(name)
}

func (s *Store) check(ctx context.Context) error {
	if s.writer.isClosed() {
		return inbox.ErrClosed
	}
	return ctx.Err()
}

// refresh reads what other processes have written.
func (s *Store) refresh(ctx context.Context) error {
	if err := s.log.refresh(); err == nil {
		return nil
	}
	// The header may have been read while it was being written. Only an error under the lock is certain.
	return s.writer.update(ctx, noChange)
}

func wrap(err error) error {
	switch {
	case err == nil, errors.Is(err, inbox.ErrClosed):
		return err
	case files.IsDiskFull(err):
		return fmt.Errorf("state: %w: %w; make room on the disk", inbox.ErrStorageFull, err)
	}
	return fmt.Errorf("state: %w", err)
}
