package brep

import (
	"container/list"
	"hash/maphash"
	"math/bits"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/crypto"
)

const (
	// A message is remembered for rememberFor, and forgotten by the sweep that follows.
	rememberFor   = 10 * time.Minute
	sweepInterval = time.Minute

	// These are numbers of places, each of which holds one message. A place takes 20 bytes, or 164 with
	// the recipient's signature, so rememberAll is at most 86 MB. It is exceeded only to give each
	// connected sender rememberMin.
	rememberMin = 64
	rememberMax = 4096
	rememberAll = 1 << 19
)

// A memory divides a server's places for recent messages among the senders, and takes them back when
// the messages are old. When places run out, disconnected senders lose theirs first, and then those
// with the most give up half. It is safe for concurrent use.
type memory struct {
	seed maphash.Seed
	all  int           // rememberAll, except in tests
	tick atomic.Uint32 // the number of sweeps so far, which is cheaper to read than the clock

	mu       sync.Mutex // taken after sent.mu
	number   uint32     // number is the number that the latest session was given.
	senders  map[crypto.PublicKey]*sent
	places   int  // places counts the places of all senders.
	sweeping bool // a sweep is due, as it is whenever places are in use

	// Each sender with places is in one of these lists of *sent.
	gone      list.List     // gone lists the disconnected senders, in the order in which they left.
	connected [16]list.List // connected lists the other senders, by the logarithm of their places.
}

// An account is a sender's standing in the memory, and guarded by its lock.
type account struct {
	sessions, places int
	list             *list.List
	element          *list.Element
}

func newMemory() *memory {
	return &memory{seed: maphash.MakeSeed(), all: rememberAll, senders: make(map[crypto.PublicKey]*sent)}
}

// enter returns what is remembered of a sender, for one more session of it.
func (m *memory) enter(sender crypto.PublicKey) *sent {
	m.mu.Lock()
	defer m.mu.Unlock()
	x := m.senders[sender]
	if x == nil {
		x = &sent{memory: m, sender: sender}
		m.senders[sender] = x
	}
	x.sessions++
	m.relist(x)
	return x
}

// leave ends a session. Its messages stay in the memory.
func (m *memory) leave(x *sent) {
	m.mu.Lock()
	defer m.mu.Unlock()
	x.sessions--
	m.relist(x)
}

// find returns what is remembered of a sender, or nil.
func (m *memory) find(sender crypto.PublicKey) *sent {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.senders[sender]
}

// numbered returns the number of a new session, which is not zero.
func (m *memory) numbered() uint32 {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.number = max(m.number+1, 1)
	return m.number
}

// reserve raises a sender's places to n, and reports whether it could. The caller holds x.mu.
func (m *memory) reserve(x *sent, n int) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	for m.places-x.places+n > m.all {
		if e := m.gone.Front(); e != nil {
			m.setPlaces(e.Value.(*sent), 0)
		} else if !m.halveLargest(2 * max(n, rememberMin)) {
			break
		}
	}
	if m.places-x.places+n > m.all && n > rememberMin {
		return false
	}
	m.setPlaces(x, n)
	return true
}

// halveLargest takes half of the places of the connected sender that has the most, if it has at least
// the given number. It reports whether it did. The caller holds mu.
func (m *memory) halveLargest(atLeast int) bool {
	for i := len(m.connected) - 1; 1<<i >= atLeast; i-- {
		for e := m.connected[i].Front(); e != nil; e = e.Next() {
			if x := e.Value.(*sent); x.mu.TryLock() { // waiting would be against the lock order
				x.history.resize(x.places / 2)
				m.setPlaces(x, x.places/2)
				x.mu.Unlock()
				return true
			}
		}
	}
	return false
}

// release lowers a sender's places to n. The caller holds x.mu.
func (m *memory) release(x *sent, n int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if n < x.places { // otherwise it has lost them all meanwhile
		m.setPlaces(x, n)
	}
}

// setPlaces is called with mu held.
func (m *memory) setPlaces(x *sent, n int) {
	m.places += n - x.places
	x.places = n
	m.relist(x)
	m.scheduleSweep()
}

// relist moves a sender to the list that it now belongs in, or drops it. The caller holds mu.
func (m *memory) relist(x *sent) {
	var to *list.List
	switch {
	case x.places > 0 && x.sessions > 0:
		to = &m.connected[bits.Len(uint(x.places))-1]
	case x.places > 0:
		to = &m.gone
	case x.sessions == 0:
		delete(m.senders, x.sender)
	}
	if to == x.list {
		return
	}
	if x.list != nil {
		x.list.Remove(x.element)
	}
	if x.list, x.element = to, nil; to != nil {
		x.element = to.PushBack(x)
	}
}

// scheduleSweep is called with mu held.
func (m *memory) scheduleSweep() {
	if m.places > 0 && !m.sweeping {
		m.sweeping = true
		time.AfterFunc(sweepInterval, m.sweep)
	}
}

// sweep has every sender forget its old messages.
func (m *memory) sweep() {
	now := uint8(m.tick.Add(1))
	for _, x := range m.withPlaces() {
		x.expire(now)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.sweeping = false
	m.scheduleSweep()
}

func (m *memory) withPlaces() (senders []*sent) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, x := range m.senders {
		if x.places > 0 {
			senders = append(senders, x)
		}
	}
	return senders
}
