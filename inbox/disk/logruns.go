package disk

import (
	"encoding/binary"
	"hash/maphash"

	"github.com/cockroachdb/pebble/v2"

	"github.com/sotto-relay/sotto/inbox"
)

// A run is a sender's IDs in one log that differ only in their last four bytes. Clients count those up.
type run struct {
	log    logID
	from   inbox.Address
	prefix [12]byte
}

func runOf(log logID, from inbox.Address, id inbox.ID) (r run, number uint32) {
	return run{log: log, from: from, prefix: [12]byte(id[:])}, binary.BigEndian.Uint32(id[12:])
}

// runSlots makes a runCache take 2 MiB.
const runSlots = 1 << 17

var runSeed = maphash.MakeSeed()

// A runCache knows for recent runs a number that none of their stored IDs exceeds. An entry with a greater number is
// no repeat, so most puts need not read the disk. The committer owns it. The zero value is empty.
type runCache struct {
	slots []runSlot // by hash; a run displaces the one that has its slot
}

type runSlot struct {
	hash    uint64
	highest uint32
}

// slot returns the place of a run, and the hash that it has if the run is there.
func (c *runCache) slot(r run) (slot *runSlot, hash uint64) {
	if c.slots == nil {
		c.slots = make([]runSlot, runSlots)
	}
	hash = maphash.Comparable(runSeed, r)
	return &c.slots[hash%runSlots], hash
}

// added must be called for each entry with an ID that is added to a log.
func (c *runCache) added(r run, number uint32) {
	slot, hash := c.slot(r)
	if slot.hash == hash {
		slot.highest = max(slot.highest, number)
	}
}

// isNew reports whether an ID is greater than all others of its run. If not, the log may still lack it.
func (ed *logEditor) isNew(from inbox.Address, id inbox.ID) bool {
	r, number := runOf(ed.id, from, id)
	slot, hash := ed.catalog.logs.runs.slot(r)
	if slot.hash == hash {
		return number > slot.highest
	}
	if ed.mayHaveFrom(r, number, id) {
		return false
	}
	*slot = runSlot{hash: hash, highest: number}
	return true
}

// mayHaveFrom reports whether the log has an ID, which has the given run and number, or a greater one of that run.
// It returns true if it cannot tell.
func (ed *logEditor) mayHaveFrom(r run, number uint32, id inbox.ID) bool {
	if ed.messages == 0 {
		return false
	}
	for i := range ed.added {
		other, n := runOf(ed.id, ed.added[i].from, ed.added[i].id)
		if other == r && n >= number {
			return true
		}
	}
	key := ed.id.idKey(r.from, id)
	it, err := ed.engine.pebble.NewIter(&pebble.IterOptions{LowerBound: key, UpperBound: successor(key[:len(key)-4])})
	if err != nil {
		return true
	}
	found := it.First()
	return it.Close() != nil || found
}
