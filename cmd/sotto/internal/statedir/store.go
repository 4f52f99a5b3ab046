// Package statedir keeps the state of an identity in a directory that several commands can use at once.
package statedir

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/cmd/sotto/internal/filelock"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/inbox/disk"
)

const (
	turnLength   = 50 * time.Millisecond // after which the store is closed
	pollInterval = 2 * time.Millisecond
	maxWait      = time.Minute
)

// appendsPrefix begins the bucket of unconfirmed entries of logs, which is not kept. Processes would give their
// entries the same numbers, and a post that has been reported as failed must not be sent later.
const appendsPrefix = "client/appends/"

// A Store lets several processes use one directory as the Store of their clients.
//
// The directory is an ordinary store of package inbox/disk, which only one process can have open.
// So the processes take turns: each opens it when it has something to read or write, and closes
// it a moment later. Keys, contacts and the IDs of consumed letters are shared. Each process has
// an outbox of its own, and takes over those of processes that have ended.
//
// A Store implements inbox.State. It is safe for concurrent use.
type Store struct {
	dir    string
	outbox *outbox

	mu     sync.Mutex
	turn   *filelock.Lock // held while db is open
	next   *filelock.Lock // held while waiting for turn, so that a busy process cannot starve another
	db     *disk.DB
	timer  *time.Timer // ends the turn
	failed error       // the latest error of ending a turn
	closed bool
}

// Open opens the state in dir, creating it if necessary.
func Open(ctx context.Context, dir string) (*Store, error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return nil, err
	}
	s := &Store{dir: dir, turn: filelock.New(filepath.Join(dir, "turn.lock")), next: filelock.New(filepath.Join(dir, "next.lock"))}
	err := s.use(ctx, func(inbox.State) (err error) {
		s.outbox, err = claimOutbox(dir)
		return err
	})
	if err != nil {
		return nil, errors.Join(err, s.Close())
	}
	return s, nil
}

// use calls f with the store, during this process's turn.
func (s *Store) use(ctx context.Context, f func(inbox.State) error) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return inbox.ErrClosed
	}
	if s.db == nil {
		if err := s.beginTurn(ctx); err != nil {
			return err
		}
	}
	return f(s.db.State())
}

func (s *Store) beginTurn(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, maxWait)
	defer cancel()
	defer s.next.Unlock()
	for _, lock := range []*filelock.Lock{s.next, s.turn} {
		if _, err := lock.TryLockContext(ctx, pollInterval); err != nil {
			return fmt.Errorf("cannot lock %s; resume or end any suspended process that uses it: %w", s.dir, err)
		}
	}
	if s.db, err = disk.Open(s.dir, &disk.Options{Logger: slog.New(slog.DiscardHandler)}); err != nil {
		return errors.Join(err, s.turn.Unlock())
	}
	s.timer = time.AfterFunc(turnLength, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.endTurn()
	})
	return nil
}

func (s *Store) endTurn() {
	if s.db == nil {
		return
	}
	s.timer.Stop()
	if err := errors.Join(s.db.Close(), s.turn.Unlock()); err != nil {
		s.failed = err
	}
	s.db = nil
}

// Get implements inbox.State.
func (s *Store) Get(ctx context.Context, bucket, key string) (value []byte, ok bool, err error) {
	err = s.use(ctx, func(db inbox.State) (err error) {
		value, ok, err = db.Get(ctx, s.outbox.bucket(bucket), key)
		return err
	})
	return value, ok, err
}

// Put implements inbox.State.
func (s *Store) Put(ctx context.Context, bucket, key string, value []byte) error {
	if strings.HasPrefix(bucket, appendsPrefix) {
		return nil
	}
	return s.use(ctx, func(db inbox.State) error { return db.Put(ctx, s.outbox.bucket(bucket), key, value) })
}

// Delete implements inbox.State.
func (s *Store) Delete(ctx context.Context, bucket, key string) error {
	if strings.HasPrefix(bucket, appendsPrefix) {
		return nil
	}
	return s.use(ctx, func(db inbox.State) error { return db.Delete(ctx, s.outbox.bucket(bucket), key) })
}

// Range implements inbox.State. A client ranges over its outbox once, at its start, which is when
// abandoned outboxes are added to it.
func (s *Store) Range(ctx context.Context, bucket, from string) iter.Seq2[inbox.Item, error] {
	return func(yield func(inbox.Item, error) bool) {
		var items []inbox.Item
		err := s.use(ctx, func(db inbox.State) (err error) {
			if err = s.outbox.adopt(ctx, db, bucket); err == nil {
				items, err = collect(db.Range(ctx, s.outbox.bucket(bucket), from))
			}
			return err
		})
		if err != nil {
			yield(inbox.Item{}, err)
			return
		}
		for _, item := range items {
			if !yield(item, nil) {
				return
			}
		}
	}
}

func collect(seq iter.Seq2[inbox.Item, error]) (items []inbox.Item, _ error) {
	for item, err := range seq {
		if err != nil {
			return nil, err
		}
		items = append(items, item)
	}
	return items, nil
}

// Close implements inbox.State.
func (s *Store) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.endTurn()
	s.closed = true
	if s.outbox == nil {
		return s.failed
	}
	return errors.Join(s.failed, s.outbox.lock.Unlock())
}
