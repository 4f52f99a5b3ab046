package sendq

import (
	"math/bits"
	"sync"
	"sync/atomic"

	"github.com/sotto-relay/sotto/internal/budget"
)

// Buffers for single messages are pooled by capacity: a power of two from 256 bytes, plus room for a header.
const (
	minClassShift = 8
	classHeadroom = 256
)

func sizeClass(size int) int {
	return bits.Len(uint(max(size-classHeadroom-1, 0)) >> minClassShift)
}

func classCapacity(class int) int { return 1<<(class+minClassShift) + classHeadroom }

// A sharedBuffer is an encoded message with a reference count.
type sharedBuffer struct {
	refs   atomic.Int32
	data   []byte
	budget *budget.Budget // budget is what data is charged to. It may be nil.
	pool   *sync.Pool     // pool is the pool of the buffer's size class, or nil for sharedPool.
	page   *heldPage      // the rest of the message, or nil
}

var (
	sharedPool = sync.Pool{New: func() any { return new(sharedBuffer) }}
	classPools [13]sync.Pool // up to 1 MiB
)

// pooledBuffer returns an empty buffer with one reference and room for size bytes, or nil if buffers
// of that size are not pooled.
func pooledBuffer(size int) *sharedBuffer {
	class := sizeClass(size)
	if class >= len(classPools) {
		return nil
	}
	s, ok := classPools[class].Get().(*sharedBuffer)
	if !ok {
		s = &sharedBuffer{data: make([]byte, classCapacity(class)), pool: &classPools[class]}
	}
	s.data = s.data[:0]
	s.refs.Store(1)
	return s
}

// ownBuffer returns a buffer with one reference.
func ownBuffer(data []byte) *sharedBuffer {
	s := &sharedBuffer{data: data}
	s.refs.Store(1)
	return s
}

// charge charges s to b until its last release, unless queues copy it.
func (s *sharedBuffer) charge(b *budget.Budget) {
	if len(s.data) >= minSharedBytes {
		s.budget = b
		b.Add(len(s.data))
	}
}

func (s *sharedBuffer) release() {
	if s.refs.Add(-1) > 0 {
		return
	}
	if s.budget != nil {
		s.budget.Add(-len(s.data))
		s.budget = nil
	}
	if s.page != nil {
		s.page.hold.Release()
		s.page = nil
	}
	if s.pool != nil {
		s.pool.Put(s)
		return
	}
	if cap(s.data) > 64<<10 {
		s.data = nil
	}
	sharedPool.Put(s)
}
