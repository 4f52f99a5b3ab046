package disk

import (
	"sync"
	"sync/atomic"

	"github.com/sotto-relay/sotto/inbox"
)

// A catalog describes the stored messages in memory. Only the committer adds and removes entries. Anyone
// may read them and change their leases.
type catalog struct {
	mu     sync.Mutex
	index  inbox.Index[kept]
	totals inbox.SenderTotals[kept]
	logs   logIndex
	used   int64 // sum of the costs of all entries

	freed atomic.Int64 // cost of the entries that were deleted since the last spaceManager.reclaim
}

// reset empties the catalog before it is loaded.
func (c *catalog) reset() {
	c.index = inbox.Index[kept]{Totals: &c.totals}
	c.totals.Reset()
	c.logs = newLogIndex()
	c.used = 0
}

// sum returns the number of entries and the size of their data.
func (c *catalog) sum() (messages int, bytes int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	messages, bytes = c.index.Sum()
	return messages + c.logs.messages, bytes + c.logs.bytes
}

// records returns what counts against Options.MaxMessages. The caller holds mu.
func (c *catalog) records() int {
	n, _ := c.index.Sum()
	return n + len(c.logs.byID)
}

// has reports whether the index has entries for a recipient. The caller holds mu.
func (c *catalog) has(to inbox.Address) bool {
	for range c.index.Of(to) {
		return true
	}
	return false
}

// addressees returns all recipients that have entries.
func (c *catalog) addressees() []inbox.Address {
	c.mu.Lock()
	defer c.mu.Unlock()
	all := c.index.Addressees()
	for id := range c.logs.byID {
		if to := id.address(); !c.has(to) {
			all = append(all, to)
		}
	}
	return all
}

// delete deletes the entries with the given numbers with g, and returns how many there were.
func (c *catalog) delete(e *engine, g *group, to inbox.Address, seqs []uint64) (deleted int, err error) {
	if id, ok := logOf(to); ok {
		ed := c.editLog(e, g, id)
		defer ed.close()
		deleted = ed.delete(seqs)
		err = ed.err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, seq := range seqs {
		if rec := c.index.Find(to, seq); rec != nil {
			c.remove(g, rec)
			deleted++
		}
	}
	return deleted, err
}

// remove takes an entry out of the index and deletes it with g. The caller holds mu.
func (c *catalog) remove(g *group, rec *record) {
	c.index.Remove(rec)
	c.forget(g, rec)
}

// forget deletes an entry that has already left the index. The caller holds mu.
func (c *catalog) forget(g *group, rec *record) {
	c.used -= costOf(rec)
	c.freed.Add(costOf(rec))
	// Not SingleDelete: a compaction that meets a damaged block while it handles one
	// panics, where nobody can recover.
	_ = g.batch.Delete(seqKey(entrySpace, rec.Seq), nil)
	for i := range parts(rec.Size) {
		_ = g.batch.Delete(partKey(rec.Seq, i), nil)
	}
}
