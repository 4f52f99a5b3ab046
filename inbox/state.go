package inbox

import (
	"bytes"
	"context"
	"iter"
	"strings"
	"sync"

	"github.com/sotto-relay/sotto/internal/sortedmap"
)

// A State is a key-value store for the small values that a relay keeps in addition to
// messages. Bucket names and keys are arbitrary bytes, compared bytewise. A bucket exists
// as long as it has a key. A State is safe for concurrent use, and treats contexts as a [Store] does.
type State interface {
	// Get returns a copy of a value. For a missing key, ok is false and err is nil.
	Get(ctx context.Context, bucket, key string) (value []byte, ok bool, err error)

	// Put stores a copy of value, which may be empty. In a persistent store, it is durable when Put returns nil.
	// The largest values are the segments of files, of just over 1 MiB, if a node has no other place for them.
	// If the store is full, Put changes nothing and returns ErrStorageFull.
	Put(ctx context.Context, bucket, key string, value []byte) error

	// Delete removes a value. A missing key is not an error.
	Delete(ctx context.Context, bucket, key string) error

	// Range yields the items of a bucket whose key is at least from, in order of
	// the keys. Items put or deleted meanwhile may or may not be seen. A yielded
	// item belongs to the caller. No lock is held while the body of the loop
	// runs, which may call any method. An error ends the loop.
	Range(ctx context.Context, bucket, from string) iter.Seq2[Item, error]

	// Close makes later calls of other methods fail with ErrClosed, or an error that wraps it. It may be called
	// more than once.
	Close() error
}

// An Item is a key of a [State] and its value.
type Item struct {
	Key   string
	Value []byte
}

// itemOverhead is the approximate memory overhead of an item, in bytes.
const itemOverhead = 128

func itemCost(bucket, key string, value []byte) int64 {
	return int64(len(bucket)+len(key)+len(value)) + itemOverhead
}

// MemoryState is an in-memory [State]. Its values are lost when the process exits.
type MemoryState struct {
	max int64

	mu      sync.RWMutex
	closed  bool
	used    int64 // sum of the costs of all items
	buckets map[string]*sortedmap.Map[[]byte]
}

var _ State = (*MemoryState)(nil)

// NewMemoryState returns an empty state store. o may be nil. Closing it is optional.
func NewMemoryState(o *MemoryOptions) *MemoryState {
	return &MemoryState{max: o.maxBytes(16), buckets: make(map[string]*sortedmap.Map[[]byte])}
}

// Fill implements [Gauge].
func (m *MemoryState) Fill(size int) (used, added float64) {
	m.mu.RLock()
	defer m.mu.RUnlock()
	return float64(m.used) / float64(m.max), float64(size+itemOverhead) / float64(m.max)
}

// Get implements [State].
func (m *MemoryState) Get(ctx context.Context, bucket, key string) (value []byte, ok bool, err error) {
	if err := ctx.Err(); err != nil {
		return nil, false, err
	}
	m.mu.RLock()
	defer m.mu.RUnlock()
	if m.closed {
		return nil, false, ErrClosed
	}
	if s := m.buckets[bucket]; s != nil {
		value, ok = s.Get(key)
	}
	return bytes.Clone(value), ok, nil
}

// Put implements [State].
func (m *MemoryState) Put(ctx context.Context, bucket, key string, value []byte) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	value = bytes.Clone(value)
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed {
		return ErrClosed
	}
	cost := itemCost(bucket, key, value)
	s := m.buckets[bucket]
	if s != nil {
		if old, ok := s.Get(key); ok {
			cost -= itemCost(bucket, key, old)
		}
	}
	if cost > 0 && m.used > m.max-cost {
		return ErrStorageFull
	}
	m.used += cost
	if s == nil {
		s = new(sortedmap.Map[[]byte])
		m.buckets[strings.Clone(bucket)] = s
	}
	s.Set(strings.Clone(key), value)
	return nil
}

// Delete implements [State].
func (m *MemoryState) Delete(ctx context.Context, bucket, key string) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.closed {
		return ErrClosed
	}
	s := m.buckets[bucket]
	if s == nil {
		return nil
	}
	if old, ok := s.Delete(key); ok {
		m.used -= itemCost(bucket, key, old)
	}
	if s.IsEmpty() {
		delete(m.buckets, bucket)
	}
	return nil
}

// Range implements [State].
func (m *MemoryState) Range(ctx context.Context, bucket, from string) iter.Seq2[Item, error] {
	return func(yield func(Item, error) bool) {
		var batch [batchSize]Item
		for next := from; ; {
			found, err := m.list(ctx, bucket, next, batch[:])
			if err != nil {
				yield(Item{}, err)
				return
			}
			for _, it := range batch[:found] {
				if err := ctx.Err(); err != nil {
					yield(Item{}, err)
					return
				}
				it.Value = bytes.Clone(it.Value) // a stored value is replaced, never changed
				if !yield(it, nil) {
					return
				}
			}
			if found < batchSize {
				return
			}
			next = batch[found-1].Key + "\x00"
		}
	}
}

func (m *MemoryState) list(ctx context.Context, bucket, from string, batch []Item) (n int, err error) {
	if err := ctx.Err(); err != nil {
		return 0, err
	}
	m.mu.RLock()
	defer m.mu.RUnlock()
	if m.closed {
		return 0, ErrClosed
	}
	s := m.buckets[bucket]
	if s == nil {
		return 0, nil
	}
	for key, value := range s.From(from) {
		batch[n] = Item{Key: key, Value: value}
		n++
		if n == len(batch) {
			break
		}
	}
	return n, nil
}

// Close implements [State]. It discards all values.
func (m *MemoryState) Close() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.closed, m.buckets = true, nil
	return nil
}
