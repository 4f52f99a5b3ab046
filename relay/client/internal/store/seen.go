package store

import (
	"context"
	"encoding/binary"
	"slices"
	"sync"
	"time"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/ttlcache"
)

// A record of consumed letters has the key time u64 ns, and the value n × (sender 32 ‖ id 16).
// Letters that are consumed at the same time share a record, and thus a write.
const letterKeySize = 32 + 16

// seenDelay is how long AddSoon collects letters for one write.
const seenDelay = 100 * time.Millisecond

// A SeenKey identifies a letter and its duplicates.
type SeenKey struct {
	Sender [32]byte
	ID     [16]byte
}

// Seen remembers the most recently consumed letters. It forgets letters by count, never by age, because if an ACK is
// lost, the relay keeps the letter until the client returns, however long that takes.
type Seen struct {
	bucket  *bucket       // nil if nothing is persisted
	writing chan struct{} // lock held during a write; taken before mu

	mu        sync.Mutex
	letters   *ttlcache.Cache[SeenKey, *seenRecord] // the record is nil if it was not written
	next      *seenBatch                            // the letters that wait to be written, or nil
	deferred  *seenBatch                            // the latest with a timer, or nil
	unwritten int                                   // the letters in next and in the batch that is being written
	last      int64                                 // time in the key of the latest record
	stale     []string                              // keys to delete with the next write
}

// A seenRecord is deleted when all of its letters have been forgotten.
type seenRecord struct {
	key     string
	letters int
}

type seenBatch struct {
	value []byte
	done  chan struct{} // closed after the write
	timer *time.Timer   // writes it unless a caller does; may be nil
}

// NewSeen returns a Seen that keeps up to capacity letters in memory only.
func NewSeen(capacity int) *Seen {
	s := &Seen{letters: ttlcache.New[SeenKey, *seenRecord](capacity), writing: make(chan struct{}, 1)}
	s.letters.OnRemove = func(_ SeenKey, r *seenRecord) {
		if r == nil {
			return
		}
		if r.letters--; r.letters == 0 {
			s.stale = append(s.stale, r.key)
		}
	}
	return s
}

// OpenSeen returns a persistent Seen for up to capacity letters, and deletes the records of the letters beyond that capacity.
func (s *Store) OpenSeen(ctx context.Context, capacity int) (*Seen, error) {
	seen := NewSeen(capacity)
	seen.bucket = s.bucket(SeenBucket)
	err := seen.bucket.load(ctx, seen.restore)
	seen.bucket.tryDelete(context.Background(), seen.stale...)
	seen.stale = nil
	return seen, err
}

func (s *Seen) restore(item inbox.Item) error {
	n := len(item.Value) / letterKeySize
	if len(item.Key) != 8 || n == 0 || len(item.Value)%letterKeySize != 0 {
		return ErrRecord
	}
	s.last = int64(binary.BigEndian.Uint64([]byte(item.Key)))
	s.remember(item.Value, &seenRecord{item.Key, n})
	return nil
}

// Has reports whether a letter is remembered. It does not wait for writes.
func (s *Seen) Has(k SeenKey) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.letters.Has(k, time.Time{})
}

// Add remembers a letter, after waiting until it is written. If that fails, the error is
// reported and the letter is remembered in memory.
func (s *Seen) Add(k SeenKey) { s.AddSoon(k, 0) }

// AddSoon is like Add, but does not wait if that leaves no more than the given number of letters unwritten.
func (s *Seen) AddSoon(k SeenKey, unwritten int) {
	if batch := s.collect(k, unwritten); batch != nil {
		s.await(batch)
	}
}

// collect adds a letter to the next batch, and returns that if the caller has to wait for it.
func (s *Seen) collect(k SeenKey, unwritten int) *seenBatch {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.bucket != nil {
		if s.next == nil {
			s.next = &seenBatch{done: make(chan struct{})}
		}
		batch := s.next
		batch.value = append(append(batch.value, k.Sender[:]...), k.ID[:]...)
		s.unwritten++
		if s.unwritten > unwritten {
			return batch
		}
		if batch.timer == nil {
			batch.timer = time.AfterFunc(seenDelay, func() { s.await(batch) })
			s.deferred = batch
		}
	}
	s.letters.Put(k, nil, time.Time{})
	return nil
}

// await waits for the write of a batch, which one of the waiting callers performs for all.
func (s *Seen) await(batch *seenBatch) {
	select {
	case <-batch.done:
	case s.writing <- struct{}{}:
		s.write(batch)
		<-s.writing
	}
}

// Flush waits until the letters for which AddSoon has not waited are written.
func (s *Seen) Flush() {
	s.mu.Lock()
	batch := s.deferred
	s.mu.Unlock()
	if batch != nil {
		s.await(batch)
	}
}

// write writes a batch, unless another caller has. The caller holds s.writing.
func (s *Seen) write(batch *seenBatch) {
	s.mu.Lock()
	if s.next != batch {
		s.mu.Unlock()
		return
	}
	s.next = nil
	if batch.timer != nil {
		batch.timer.Stop()
	}
	s.last = max(s.last+1, time.Now().UnixNano())
	key, stale := numberKey(uint64(s.last)), takeBatch(&s.stale)
	s.mu.Unlock()

	var deleting sync.WaitGroup
	if len(stale) > 0 {
		deleting.Go(func() { s.bucket.tryDelete(context.Background(), stale...) })
	}
	var record *seenRecord
	if s.bucket.tryPut(key, batch.value) {
		record = &seenRecord{key, len(batch.value) / letterKeySize}
	}
	deleting.Wait()

	s.mu.Lock()
	defer s.mu.Unlock()
	s.remember(batch.value, record)
	s.unwritten -= len(batch.value) / letterKeySize
	close(batch.done)
}

// remember puts the letters in the value of a record into the cache.
func (s *Seen) remember(value []byte, record *seenRecord) {
	for b := range slices.Chunk(value, letterKeySize) {
		s.letters.Put(SeenKey{[32]byte(b), [16]byte(b[32:])}, record, time.Time{})
	}
}
