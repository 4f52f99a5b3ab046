package disk

import (
	"errors"
	"time"

	"github.com/cockroachdb/pebble/v2"
)

// The committer records, along with the changes, what Open needs in order to continue after a crash
// and to detect missing data.

const (
	timeEvery = time.Minute // how often the time is recorded along with a write
	seqBlock  = 1 << 16     // numbers that may be skipped by a crash
)

// restore continues from what Open has read: the store's id, the number of its last group and the number
// of values in the state. The ceiling and the clock must have been loaded.
func (c *committer) restore(id []byte, lastGroup uint64, values int) {
	c.lastGroup, c.values = lastGroup, values
	c.recorded = c.clock.now()
	c.durable.Store(c.ceiling)
	c.watermark.id = id
	c.watermark.group.Store(lastGroup)
}

// recordSeq raises the recorded ceiling if seq exceeds it, so that no number is assigned again after a
// crash.
func (c *committer) recordSeq(g *group, seq uint64) {
	if seq > c.ceiling {
		c.ceiling = seq + seqBlock
		key := metaKey("seq")
		_ = g.batch.Set(key, seqValue(c.ceiling, key), nil)
	}
}

// recordTime records the time, unless that was done less than every ago or the clock is in doubt.
func (c *committer) recordTime(g *group, every time.Duration) {
	if now := c.clock.now(); now-c.recorded >= every && !c.clock.inDoubt() {
		c.recorded = now
		key := metaKey("time")
		_ = g.batch.Set(key, timeValue(c.clock.wall(), key), nil)
	}
}

func timeValue(t time.Time, key []byte) []byte { return seal(newStamp(t).append(nil), key) }

// recordSum numbers a group and ends it with the store's sum.
func (c *committer) recordSum(g *group) {
	c.lastGroup++
	g.number = c.lastGroup
	n, size := c.catalog.sum()
	s := sum{uint64(n), uint64(size), uint64(c.values), g.number, c.watermark.group.Load()}
	key := metaKey("sum")
	_ = g.batch.Set(key, seal(s.append(nil), key), nil)
}

// hasValue reports whether a key of the state has a value, after the changes of g.
func (c *committer) hasValue(g *group, key []byte) bool {
	if exists, known := g.values[string(key)]; known {
		return exists
	}
	_, closer, err := c.engine.pebble.Get(key)
	if err == nil {
		_ = closer.Close()
	}
	return !errors.Is(err, pebble.ErrNotFound)
}

// countValue updates the number of values for a key of the state that g sets or deletes.
func (c *committer) countValue(g *group, key []byte, exists bool) {
	switch existed := c.hasValue(g, key); {
	case exists && !existed:
		c.values++
	case existed && !exists:
		c.values--
	}
	if g.values == nil {
		g.values = make(map[string]bool)
	}
	g.values[string(key)] = exists
}
