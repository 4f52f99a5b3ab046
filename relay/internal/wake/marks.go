package wake

import (
	"sync"
	"time"

	"github.com/sotto-relay/sotto/internal/ttlcache"
	"github.com/sotto-relay/sotto/relay/msg"
)

// Marks is the set of addresses that have been reported since their last login. It must be safe for
// concurrent use, and only Set may block.
type Marks interface {
	Has(msg.Address) bool
	Set(msg.Address) (wasClear bool)
	Clear(msg.Address)
}

const maxMarks = 250_000

// LocalMarks keeps Marks in memory. It forgets the oldest when it is full. The zero value is empty.
type LocalMarks struct {
	mu  sync.Mutex
	set *ttlcache.Cache[msg.Address, struct{}]
}

// Has implements Marks.
func (m *LocalMarks) Has(a msg.Address) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.set != nil && m.set.Has(a, time.Time{})
}

// Set implements Marks.
func (m *LocalMarks) Set(a msg.Address) (wasClear bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.set == nil {
		m.set = ttlcache.New[msg.Address, struct{}](maxMarks)
	}
	wasClear = !m.set.Has(a, time.Time{})
	m.set.Put(owned(a), struct{}{}, time.Time{})
	return wasClear
}

// Clear implements Marks.
func (m *LocalMarks) Clear(a msg.Address) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.set != nil {
		m.set.Remove(a)
	}
}
