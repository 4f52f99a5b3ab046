package store

import (
	"context"
	"encoding/binary"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/sotto-relay/sotto/internal/chans"
	"github.com/sotto-relay/sotto/internal/wire/logs"
)

// The record of an append has the key number u64, and the value version u8 ‖ log 32 ‖ body.
const (
	appendVersion = 1
	appendHead    = 1 + len(logs.ID{})
)

// An Append is the body of a log entry that the relay has not confirmed.
type Append struct {
	Number uint64 // Number comes from Appends.Next.
	Body   []byte
}

// Appends persists the unconfirmed entries of all logs. A nil *Appends persists nothing.
type Appends struct {
	bucket  *encryptedBucket
	journal *Journal // numbers and erases the records
	written *written
	keeps   bool   // Put writes entries
	start   uint64 // entries of this client have higher numbers

	mu     sync.Mutex
	found  map[logs.ID][]Append // left by an earlier client, and not yet taken
	closed atomic.Bool          // set under mu
}

// OpenAppends loads the entries that an earlier client has left. New ones are written only if keep is set.
func (s *Store) OpenAppends(ctx context.Context, keep bool) (*Appends, error) {
	b, err := s.encryptedBucket(AppendsBucket)
	if err != nil {
		return nil, err
	}
	a := &Appends{bucket: b, journal: newJournal(b.plain), keeps: keep, found: make(map[logs.ID][]Append)}
	last, err := loadAppends(ctx, b, func(log logs.ID, e Append) { a.found[log] = append(a.found[log], e) })
	if err != nil {
		return nil, err
	}
	a.start = startNumber(last)
	a.journal.last.Store(a.start)
	if a.written, err = s.openWritten(ctx); err != nil {
		return nil, err
	}
	a.journal.beforeErase = a.written.save // so that a crash leaves either record
	return a, nil
}

// Take returns what an earlier client has left for a log, oldest first. Later calls return nothing.
func (a *Appends) Take(log logs.ID) []Append {
	if a == nil {
		return nil
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	defer delete(a.found, log)
	return a.found[log]
}

// Drop deletes the entries that an earlier client has left for a group's logs, and returns their number. It spares
// the entries that an open log has already taken.
func (a *Appends) Drop(group logs.Group) (n int) {
	if a == nil {
		return 0
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	for log, entries := range a.found {
		if log.Group() != group || a.closed.Load() {
			continue
		}
		delete(a.found, log)
		for _, e := range entries {
			a.journal.EraseSoon(e.Number)
		}
		n += len(entries)
	}
	return n
}

// Next returns an unused number that is higher than all earlier ones.
func (a *Appends) Next() uint64 {
	if a == nil {
		return 0
	}
	return a.journal.Next()
}

// Keeps reports whether the entries of Put are left for the next client.
func (a *Appends) Keeps() bool { return a != nil && a.keeps }

// Put writes an entry, or reports the error. After Close it does nothing. It returns false if the Store may still
// have an earlier version of the entry.
func (a *Appends) Put(log logs.ID, e Append) bool {
	return !a.Keeps() || !a.closed.Load() && putAppend(a.bucket, log, e)
}

// Erase deletes an entry in the background, unless Close has been called.
func (a *Appends) Erase(number uint64) {
	if a == nil {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	switch {
	case a.closed.Load():
	case a.keeps || number <= a.start:
		a.journal.EraseSoon(number)
	default: // it was never written
		a.written.saveSoon()
	}
}

// Discard deletes an entry that has failed, without delay. isGone waits until the deletion has been attempted, and
// reports whether the entry is gone, so that the next client cannot find it.
func (a *Appends) Discard(number uint64) (isGone func(context.Context) bool) {
	if !a.Keeps() {
		a.Erase(number)
		return func(context.Context) bool { return true }
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.closed.Load() {
		return func(context.Context) bool { return false }
	}
	tried := a.journal.Erase(number)
	return func(ctx context.Context) bool {
		if chans.Await(ctx, tried) != nil {
			return false
		}
		_, isStored, err := a.journal.bucket.state.Get(ctx, a.journal.bucket.name, numberKey(number))
		return err == nil && !isStored
	}
}

// Last returns what SetLast was last given for a log, also by an earlier client, or nil.
func (a *Appends) Last(log logs.ID) []byte {
	if a == nil {
		return nil
	}
	return a.written.get(log)
}

// SetLast notes the last entry that the relay has confirmed. It is saved with the next call of Erase, or by Close.
func (a *Appends) SetLast(log logs.ID, entry []byte) {
	if a != nil {
		a.written.set(log, entry)
	}
}

// Close waits for the deletions.
func (a *Appends) Close() {
	if a == nil {
		return
	}
	a.mu.Lock()
	a.closed.Store(true)
	a.mu.Unlock()
	a.journal.Close()
	a.written.save()
}

// loadAppends passes each record of a bucket to found, and returns the highest number in use.
func loadAppends(ctx context.Context, b *encryptedBucket, found func(logs.ID, Append)) (last uint64, err error) {
	err = b.load(ctx, func(key string, value []byte) error {
		if len(key) != 8 {
			return ErrRecord
		}
		last = binary.BigEndian.Uint64([]byte(key)) // even if it cannot be decoded, so that it is not overwritten
		log, body, err := decodeAppend(value)
		if err == nil {
			found(log, Append{last, body})
		}
		return err
	})
	return last, err
}

func putAppend(b *encryptedBucket, log logs.ID, e Append) bool {
	key := numberKey(e.Number)
	return b.plain.tryPut(key, b.vault.Seal(b.location(key), encodeAppend(log, e.Body)))
}

func encodeAppend(log logs.ID, body []byte) []byte {
	return slices.Concat([]byte{appendVersion}, log[:], body)
}

func decodeAppend(b []byte) (log logs.ID, body []byte, err error) {
	if len(b) < appendHead || b[0] != appendVersion {
		return log, nil, ErrRecord
	}
	return logs.ID(b[1:]), b[appendHead:], nil
}
