package stream

import (
	"runtime"
	"sync"
	"sync/atomic"
)

// Sockets are read and written through bulk buffers, so that a burst costs one system call. A process
// has only a limited number, since a connection can keep one for as long as it is throttled or in the
// middle of a message. When none is free, smaller buffers are used.
const (
	bulkSize    = 256 << 10
	bulkBuffers = 128
)

var bulk bulkPool

// A bulkPool counts its buffers until they are garbage collected, so returning them is optional.
type bulkPool struct {
	free     sync.Pool
	existing atomic.Int32
}

// get returns nil if all buffers are in use.
func (p *bulkPool) get() *[bulkSize]byte {
	if b, ok := p.free.Get().(*[bulkSize]byte); ok {
		return b
	}
	if p.existing.Add(1) > bulkBuffers {
		p.existing.Add(-1)
		return nil
	}
	b := new([bulkSize]byte)
	runtime.AddCleanup(b, func(p *bulkPool) { p.existing.Add(-1) }, p)
	return b
}

func (p *bulkPool) put(b *[bulkSize]byte) { p.free.Put(b) }
