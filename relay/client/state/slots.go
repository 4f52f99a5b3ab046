package state

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync"

	"github.com/gofrs/flock"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/files"
)

// slots gives a Store its own variant of each bucket that processes do not share. The variants are numbered from 1,
// and each belongs to whoever holds its lock file. The system releases that lock when a process ends, however it ends.
//
// Since the lowest free slot is claimed, processes that run one after the other use the same, and move nothing.
type slots struct {
	dir string

	mu      sync.Mutex
	claimed map[string]claim // by the bucket's name; nil after close
}

type claim struct {
	bucket bucketID
	lock   *flock.Flock
}

func newSlots(dir string) *slots { return &slots{dir: dir, claimed: make(map[string]claim)} }

// tryLock returns the lock of a slot, or nil if somebody holds it.
func (s *slots) tryLock(b bucketID) (*flock.Flock, error) {
	hash := sha256.Sum256([]byte(b.name))
	lock := flock.New(filepath.Join(s.dir, fmt.Sprintf("%x-%d.lock", hash[:8], b.slot)))
	files.PrepareLock(lock.Path())
	locked, err := lock.TryLock()
	if err != nil {
		return nil, fmt.Errorf("cannot lock %s: %w", lock.Path(), err)
	}
	if !locked {
		return nil, nil
	}
	return lock, nil
}

// claim returns this Store's variant of a bucket.
func (s *slots) claim(name string) (bucketID, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.claimed == nil {
		return bucketID{}, inbox.ErrClosed
	}
	if c, ok := s.claimed[name]; ok {
		return c.bucket, nil
	}
	for b := (bucketID{name, 1}); ; b.slot++ {
		lock, err := s.tryLock(b)
		if err != nil {
			return bucketID{}, err
		}
		if lock != nil {
			s.claimed[name] = claim{b, lock}
			return b, nil
		}
	}
}

// takeOver is an edit that moves the items of all unclaimed variants of a bucket to own.
//
// Items keep their keys, to which encrypted values are bound. Clients choose keys that almost never collide.
// If one does, its variant is left whole for a later client.
func (s *slots) takeOver(own bucketID, t *table, pending *batch) error {
	var abandoned []bucketID
	for b := range t.buckets {
		if b.name != own.name || b == own {
			continue
		}
		lock, err := s.tryLock(b)
		if err != nil {
			return err
		}
		if lock != nil {
			// Whoever claims the slot next needs the directory's lock to range over it, and then finds it empty.
			_ = lock.Unlock()
			abandoned = append(abandoned, b)
		}
	}
	for _, b := range abandoned {
		items := t.items(b, "")
		if slices.ContainsFunc(items, func(item inbox.Item) bool { return pending.exists(t, own, item.Key) }) {
			continue
		}
		for _, item := range items {
			pending.add(change{kind: kindPut, bucket: own, key: item.Key, value: item.Value})
			pending.add(change{kind: kindDelete, bucket: b, key: item.Key})
		}
	}
	return nil
}

func (s *slots) close() (err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range s.claimed {
		err = errors.Join(err, c.lock.Unlock())
	}
	s.claimed = nil
	return err
}
