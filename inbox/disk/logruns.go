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

// runBuckets makes a runCache take 2 MiB, for 131,072 runs.
const runBuckets = 1 << 15

var runSeed = maphash.MakeSeed()

// A runCache knows for recent runs a number that none of their stored IDs exceeds. An entry with a greater number is
// no repeat, so most puts need not read the disk. The committer owns it. The zero value is empty.
type runCache struct {
	buckets [][4]cachedRun // buckets is indexed by hash. In each bucket, the latest run comes first.
}

type cachedRun struct {
	hash    uint64
	highest uint32
}

func (c *runCache) bucketOf(r run) (bucket []cachedRun, hash uint64) {
	if c.buckets == nil {
		c.buckets = make([][4]cachedRun, runBuckets)
	}
	hash = maphash.Comparable(runSeed, r)
	return c.buckets[hash%runBuckets][:], hash
}

// find returns nil if the cache lacks the run.
func (c *runCache) find(r run) *cachedRun {
	bucket, hash := c.bucketOf(r)
	for i := range bucket {
		if bucket[i].hash == hash {
			return &bucket[i]
		}
	}
	return nil
}

// insert adds a run that the cache lacks, in place of the oldest of its bucket.
func (c *runCache) insert(r run, highest uint32) {
	bucket, hash := c.bucketOf(r)
	copy(bucket[1:], bucket)
	bucket[0] = cachedRun{hash: hash, highest: highest}
}

// added must be called for each entry with an ID that is added to a log.
func (c *runCache) added(r run, number uint32) {
	if cached := c.find(r); cached != nil {
		cached.highest = max(cached.highest, number)
	}
}

// isNew reports whether an ID is greater than all others of its run. If not, the log may still lack it.
func (ed *logEditor) isNew(from inbox.Address, id inbox.ID) bool {
	runs := &ed.catalog.logs.runs
	r, number := runOf(ed.id, from, id)
	if cached := runs.find(r); cached != nil {
		return number > cached.highest
	}
	if ed.mayHaveFrom(r, number, id) {
		return false
	}
	runs.insert(r, number)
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
