package disk

import (
	"context"
	"encoding/binary"
	"time"
)

const extensionName = "extended-v1"

// A logExtension says that no entry of a log up to a Seq expires before a time, whatever its value says. The entries are
// not written again: that would need as much free space as they take, and a rescue expects each to be set only once.
// A nil logExtension changes nothing.
type logExtension struct {
	last  uint64
	until stamp
}

func (e *engine) parseExtension(r *reader) {
	e.extension.Store(&logExtension{last: r.Uint64(), until: r.stamp()})
}

func (x *logExtension) apply(e *logEntry) {
	if x != nil && e.seq <= x.last && e.deadline().before(x.until) {
		e.expires = x.until
	}
}

// head returns a log's head with the extension. If the log has a later entry, its head was written with it.
func (x *logExtension) head(h logHead) logHead {
	if x != nil && h.last <= x.last {
		h.due, h.latest = later(h.due, x.until), later(h.latest, x.until)
	}
	return h
}

// readLogEntry is parseLogEntry with the extension.
func (e *engine) readLogEntry(key, body []byte) (logEntry, error) {
	entry, err := parseLogEntry(key, body)
	e.extension.Load().apply(&entry)
	return entry, err
}

// extendLogs extends all logs if any has an entry that expires before a time. On a full disk that takes effect too,
// and is written when there is room.
func (db *DB) extendLogs(ctx context.Context, before time.Time, until stamp) error {
	_, err := db.committer.run(ctx, func(g *group) {
		c := &db.catalog
		c.mu.Lock()
		defer c.mu.Unlock()
		unmigrated, _ := c.index.RealmSum(logRealm)
		if c.logs.due(newStamp(before)) == nil && unmigrated == 0 {
			return
		}
		x := &logExtension{last: c.index.Last(), until: until}
		key := metaKey(extensionName)
		_ = g.batch.Set(key, seal(until.append(binary.BigEndian.AppendUint64(nil, x.last)), key), nil)
		// These keys have the former times. An entry that lacks one is removed once those before it have expired.
		_ = g.batch.DeleteRange([]byte{earlySpace}, []byte{earlySpace + 1}, nil)
		db.engine.extension.Store(x)
		db.engine.log.Info("inbox store: extended the lifetimes of logs to 100 years", "dir", db.engine.dir, "logs", len(c.logs.byID))
		for _, l := range c.logs.byID {
			c.setHead(l, x.head(l.logHead))
		}
	})
	return err
}
