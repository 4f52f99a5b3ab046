package disk

import (
	"container/heap"
	"maps"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/internal/indexheap"
)

// A logIndex is the catalog's part for logs. It has a record for each log, and leaves the entries on the
// disk. catalog.mu guards it, but the committer may read all but the leases without that lock.
type logIndex struct {
	byID     map[logID]*logInfo
	expiring indexheap.Heap[*logInfo]
	messages int
	bytes    int64
	leases   map[uint64]time.Duration // leases maps a Seq to the time until which its entry is hidden.
	moves    int                      // how often the migration has moved entries here

	// Owned by the committer.
	changed   map[*logInfo]bool // logs whose heads have yet to be added to a batch
	unwritten map[*logInfo]bool // logs with changes that Pebble may not have
	runs      runCache
}

// A logInfo is what memory holds of a log. A copy is a snapshot, since the elements of its slices never change.
type logInfo struct {
	id logID
	logHead
	place int // place is the position in logIndex.expiring.

	// The changes that Pebble may not have yet.
	added    []logEntry // added is in order, and comes after all other entries.
	replaced []logEntry // replaced is in order. An entry that is in added is replaced there instead.
	removed  []uint64   // sorted; those before first are left out
}

func newLogIndex() logIndex {
	return logIndex{
		byID: make(map[logID]*logInfo), leases: make(map[uint64]time.Duration),
		changed: make(map[*logInfo]bool), unwritten: make(map[*logInfo]bool),
	}
}

// setHead replaces the head of a log, which is in the index as long as it has entries. The caller holds mu.
func (c *catalog) setHead(l *logInfo, h logHead) {
	x, old := &c.logs, l.logHead
	x.messages += h.messages - old.messages
	x.bytes += h.bytes - old.bytes
	c.used += h.cost - old.cost
	l.logHead = h
	switch {
	case old.messages == 0 && h.messages > 0:
		x.byID[l.id] = l
		heap.Push(&x.expiring, l)
	case old.messages > 0 && h.messages == 0:
		delete(x.byID, l.id)
		heap.Remove(&x.expiring, l.place)
	case h.messages > 0 && h.due != old.due:
		heap.Fix(&x.expiring, l.place)
	}
}

// logIDs returns the names of all logs, in order.
func (c *catalog) logIDs() []logID {
	c.mu.Lock()
	ids := slices.Collect(maps.Keys(c.logs.byID))
	c.mu.Unlock()
	slices.SortFunc(ids, logID.compare)
	return ids
}

// due returns a log that may have expired entries, or nil.
func (x *logIndex) due(now stamp) *logInfo {
	if len(x.expiring) == 0 || now.before(x.expiring[0].due) {
		return nil
	}
	return x.expiring[0]
}

// recordHeads adds the heads that have changed to a group.
func (x *logIndex) recordHeads(g *group) {
	for l := range x.changed {
		if l.messages > 0 { // otherwise logEditor has deleted it, and another logInfo may have taken its place
			key := l.id.prefix(headSpace)
			_ = g.batch.Set(key, seal(l.logHead.append(nil), key), nil)
		}
	}
	clear(x.changed)
}

// logsWritten is called by the committer when Pebble has all changes so far.
func (c *catalog) logsWritten() {
	if len(c.logs.unwritten) == 0 {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for l := range c.logs.unwritten {
		l.added, l.replaced, l.removed = nil, nil, nil
	}
	clear(c.logs.unwritten)
}

// Before and SetIndex implement indexheap.Item. The log that is due first is at the top.
func (l *logInfo) Before(other *logInfo) bool { return l.due.before(other.due) }
func (l *logInfo) SetIndex(i int)             { l.place = i }
