package sendq

import (
	"container/heap"
	"sync"

	"github.com/sotto-relay/sotto/internal/indexheap"
	"github.com/sotto-relay/sotto/transport"
)

// A packet is an encoded message for an endpoint.
type packet struct {
	data         []byte
	kind         transport.Kind
	counted      bool // counted is set if the ledger counts the packet.
	older, newer *packet
}

const packetOverhead = 192 // the packet itself, and possibly a lane

var packetPools [9]sync.Pool // by size class, up to 64 KiB

// newPacket returns an empty packet with room for size bytes.
func newPacket(size int) *packet {
	class := sizeClass(size)
	if class >= len(packetPools) {
		return &packet{data: make([]byte, 0, size)}
	}
	if p, ok := packetPools[class].Get().(*packet); ok {
		return p
	}
	return &packet{data: make([]byte, 0, classCapacity(class))}
}

func (p *packet) free() {
	if class := sizeClass(cap(p.data)); class < len(packetPools) && cap(p.data) == classCapacity(class) {
		*p = packet{data: p.data[:0]}
		packetPools[class].Put(p)
	}
}

// memory returns what p counts against the limits.
func (p *packet) memory() int { return cap(p.data) + packetOverhead }

// A lane holds the waiting packets of one sender. It is never empty.
type lane struct {
	sender         uint64
	oldest, newest *packet
	memory         int
	served         int   // bytes taken in the current round
	prev, next     *lane // These are the lane's neighbors in the ring.
	index          int   // index is the position in the heap.
}

var lanePool = sync.Pool{New: func() any { return new(lane) }}

// lanes is a deficit round-robin queue of packets, with a lane for each sender. The zero value is
// empty.
type lanes struct {
	bySender map[uint64]*lane
	current  *lane // current is the lane of the ring whose turn it is, or nil if there are no lanes.
	byMemory indexheap.Heap[*lane]
}

func (ls *lanes) empty() bool { return ls.current == nil }

// push appends p to its sender's lane. A new lane is served last in the current round.
func (ls *lanes) push(sender uint64, p *packet) {
	l := ls.bySender[sender]
	if l == nil {
		l = ls.addLane(sender)
		l.oldest = p
	} else {
		l.newest.newer, p.older = p, l.newest
	}
	l.newest = p
	l.memory += p.memory()
	heap.Fix(&ls.byMemory, l.index)
}

// pop removes the packet that is to be written next. There must be one.
func (ls *lanes) pop() *packet {
	l := ls.current
	p := l.oldest
	if l.served += len(p.data); l.served >= turnBytes {
		l.served %= turnBytes
		ls.current = l.next
	}
	ls.remove(l, p)
	return p
}

// evict removes the newest packet of the longest lane, to make room for p. It returns nil if the
// sender of p would then have the longest lane.
func (ls *lanes) evict(sender uint64, p *packet) *packet {
	memory := p.memory()
	if own := ls.bySender[sender]; own != nil {
		memory += own.memory
	}
	if ls.empty() || ls.byMemory[0].memory <= memory {
		return nil
	}
	longest := ls.byMemory[0]
	victim := longest.newest
	ls.remove(longest, victim)
	return victim
}

func (ls *lanes) remove(l *lane, p *packet) {
	if p.older != nil {
		p.older.newer = p.newer
	} else {
		l.oldest = p.newer
	}
	if p.newer != nil {
		p.newer.older = p.older
	} else {
		l.newest = p.older
	}
	p.older, p.newer = nil, nil
	if l.oldest == nil {
		ls.removeLane(l)
		return
	}
	l.memory -= p.memory()
	heap.Fix(&ls.byMemory, l.index)
}

func (ls *lanes) addLane(sender uint64) *lane {
	l := lanePool.Get().(*lane)
	l.sender = sender
	if ls.current == nil {
		ls.current, l.prev, l.next = l, l, l
	} else {
		l.prev, l.next = ls.current.prev, ls.current
		l.prev.next, l.next.prev = l, l
	}
	if ls.bySender == nil {
		ls.bySender = make(map[uint64]*lane)
	}
	ls.bySender[sender] = l
	heap.Push(&ls.byMemory, l)
	return l
}

func (ls *lanes) removeLane(l *lane) {
	l.prev.next, l.next.prev = l.next, l.prev
	if l.next == l {
		ls.current = nil
	} else if ls.current == l {
		ls.current = l.next
	}
	delete(ls.bySender, l.sender)
	heap.Remove(&ls.byMemory, l.index)
	*l = lane{}
	lanePool.Put(l)
}

// Before and SetIndex implement indexheap.Item. The lane with the most memory is at the top.
func (l *lane) Before(other *lane) bool { return l.memory > other.memory }
func (l *lane) SetIndex(i int)          { l.index = i }
