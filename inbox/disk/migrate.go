package disk

import (
	"slices"
	"time"

	"github.com/sotto-relay/sotto/inbox"
)

// Version 1 stored logs like other inboxes, and Open loads such entries into the index as before. The
// migration moves them to the format of logs, oldest first and with their numbers. Each step is an ordinary
// change, so the store is valid after every one of them.
//
// Without room on the disk, a log stays in the index and works as in version 1. A log that is in both
// places can be read and deleted from, but not added to.

// migrateBatch is how many entries of a log one step moves.
const migrateBatch = 1024

// upgrade raises the store's version, so that earlier programs refuse it. It must precede any write in the
// format of logs. Only op.apply may call it.
func (db *DB) upgrade() error {
	if db.version.Load() == versionLogs {
		return nil
	}
	m := db.newMarker(stateReady)
	m.version = versionLogs
	switch err := m.write(db.o.FS, db.engine.dir); {
	case scarce(err):
		return errDiskFull
	case err != nil:
		db.engine.fail(err)
		return err
	}
	db.version.Store(versionLogs)
	return nil
}

// migrate converts all logs. If that fails, it keeps trying in the background.
func (db *DB) migrate() {
	e := db.engine
	logs := db.unmigrated()
	if len(logs) == 0 {
		return
	}
	e.log.Info("inbox store: converting logs to a new format, which earlier releases cannot open", "dir", e.dir, "logs", len(logs))
	logs, err := db.migrateLogs(logs)
	if err == nil || e.err() != nil {
		return
	}
	e.log.Warn("inbox store: cannot convert all logs yet; this is retried", "dir", e.dir, "err", line(err))
	e.background.Go(func() {
		for err != nil {
			select {
			case <-time.After(reclaimEvery):
				logs, err = db.migrateLogs(logs)
			case <-e.ctx.Done():
				return
			}
		}
	})
}

// isUnmigrated reports whether a log has entries in the index.
func (c *catalog) isUnmigrated(log inbox.Address) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.has(log)
}

// unmigrated returns the logs that are in the index. They are sorted, so that after a restart the migration
// continues with the log that it has begun.
func (db *DB) unmigrated() (logs []logID) {
	db.catalog.mu.Lock()
	defer db.catalog.mu.Unlock()
	if n, _ := db.catalog.index.RealmSum(logRealm); n == 0 {
		return nil
	}
	for _, to := range db.catalog.index.Addressees() {
		if id, ok := logOf(to); ok {
			logs = append(logs, id)
		}
	}
	slices.SortFunc(logs, logID.compare)
	return logs
}

// migrateLogs converts logs until there is an error, and returns the others.
func (db *DB) migrateLogs(logs []logID) (rest []logID, err error) {
	for len(logs) > 0 && err == nil {
		var done int
		var stepErr error
		var ended bool
		if ended, err = db.committer.run(db.engine.ctx, func(g *group) { done, stepErr = db.migrateStep(g, logs) }); !ended {
			break
		}
		if logs = logs[done:]; err == nil {
			err = stepErr
		}
	}
	return logs, err
}

// migrateStep moves some entries, and returns how many of the logs it has completed.
func (db *DB) migrateStep(g *group, logs []logID) (done int, err error) {
	if db.committer.hasPostponed() || db.space.diskFull(db.o.Reserve) {
		db.space.reclaim()
		return 0, errDiskFull
	}
	if err := db.upgrade(); err != nil {
		return 0, err
	}
	for moved := 0; done < len(logs) && moved < migrateBatch; {
		records, all := db.catalog.oldest(logs[done].address(), migrateBatch)
		for _, rec := range records {
			if rec.Seq > db.committer.durable.Load() { // Pebble may not have it yet; the next step continues
				return done, nil
			}
			if err := db.migrateEntry(g, logs[done], rec); err != nil {
				return done, err
			}
		}
		if moved += len(records); all {
			done++
		}
	}
	return done, nil
}

// oldest returns up to n records of an inbox, and whether these are all.
func (c *catalog) oldest(to inbox.Address, n int) (records []*record, all bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for rec := range c.index.Of(to) {
		if len(records) == n {
			return records, false
		}
		records = append(records, rec)
	}
	return records, true
}

// migrateEntry moves an entry. External data stays where it is.
func (db *DB) migrateEntry(g *group, id logID, rec *record) error {
	key, e := seqKey(entrySpace, rec.Seq), logEntry{seq: rec.Seq}
	var body []byte
	err := db.engine.lookup(key, func(value []byte) (err error) {
		body = append(make([]byte, 0, len(value)+logTrailerSize+sumSize), value...)
		e.header, e.data, err = parseEntry(body)
		return err
	})
	if err != nil {
		return err
	}
	db.engine.extension.Load().apply(&e)
	_ = g.batch.Delete(key, nil)
	db.space.spend(int64(len(body)))
	c := &db.catalog
	c.freed.Add(int64(len(body)))

	c.mu.Lock()
	defer c.mu.Unlock()
	c.index.Remove(rec)
	c.used -= costOf(rec)
	c.editLog(db.engine, g, id).add(e, newDraft(body))
	if rec.Leased > 0 {
		c.logs.leases[e.seq] = rec.Leased
	}
	c.logs.moves++
	return nil
}
