package filestore

import (
	"cmp"
	"context"
	"encoding/hex"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/sotto-relay/sotto/blob"
	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/wire/fileframe"
)

const (
	maxQueued   = 1 << 14 // files that wait for their deletion; the next pass finds any others
	maxDeleters = 4
	deleteBatch = 1000
	deleteTime  = 10 * time.Minute // for one file
	sweepEvery  = 24 * time.Hour
	sweepTime   = time.Hour
)

// A cleaner counts the records, and deletes what has expired, was erased or has no record. Counting never
// waits for the blob store, so quotas stay correct while that is down.
type cleaner struct {
	records *table
	failed  func(error)
	ctx     context.Context
	stop    context.CancelFunc

	counting  chan struct{} // a lock, which guards nextCount
	counted   atomic.Bool
	nextCount time.Time

	mu        sync.Mutex
	queued    map[fileframe.ID]struct{}
	deleters  int
	nextSweep time.Time
}

func newCleaner(records *table, failed func(error)) *cleaner {
	c := &cleaner{records: records, counting: make(chan struct{}, 1), queued: make(map[fileframe.ID]struct{})}
	c.ctx, c.stop = context.WithCancel(context.Background())
	c.failed = func(err error) {
		if err != nil && c.ctx.Err() == nil {
			failed(err)
		}
	}
	return c
}

// awaitCount returns when the count is recent enough for a source to add more bytes. Other nodes of a cluster may have
// admitted the same source meanwhile, so each adds only a small part of the room before it counts again.
func (c *cleaner) awaitCount(ctx context.Context, source Source, more int64) error {
	config, ledger := c.records.config, &c.records.ledger
	_, shared := config.State.(inbox.SharedState)
	isDue := func() bool {
		return !c.counted.Load() || shared && source != Source{} && ledger.addedRecently(source)+more > config.room(ledger.total().Bytes).limit/64
	}
	if !isDue() {
		return nil
	}
	return c.count(ctx, isDue)
}

// count counts the records if that is due, and queues the files that need cleaning.
func (c *cleaner) count(ctx context.Context, isDue func() bool) error {
	select {
	case c.counting <- struct{}{}:
		defer func() { <-c.counting }()
	case <-ctx.Done():
		return ctx.Err()
	}
	if !isDue() {
		return nil
	}
	began := time.Now()
	var due []fileframe.ID // cleaning them during the scan would distort its result
	err := c.records.scan(c.ctx, func(id fileframe.ID, r record) {
		if c.mayClean(r) && len(due) < maxQueued {
			due = append(due, id)
		}
	})
	if err == nil {
		c.nextCount = began.Add(100 * time.Since(began))
	}
	c.counted.Store(err == nil)
	c.add(due...)
	return err
}

// mayClean reports whether a file needs cleaning. While the clock is in doubt, only the segments of an erased file do.
func (c *cleaner) mayClean(r record) bool {
	return r.needsCleaning() && (r.stage == erased && r.size > 0 || !c.records.config.DoubtsClock())
}

// pass implements Keeper.Clean.
func (c *cleaner) pass() {
	if err := c.count(c.ctx, func() bool { return !time.Now().Before(c.nextCount) }); err != nil {
		c.failed(err)
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if time.Now().Before(c.nextSweep) || c.records.config.DoubtsClock() {
		return
	}
	c.nextSweep = time.Now().Add(sweepEvery)
	c.records.config.Tasks.Go(func() {
		c.failed(c.sweepBucket(linkBucket))
		c.failed(c.sweepBucket(noteBucket))
		c.failed(c.sweep())
	})
}

// add queues files for cleaning.
func (c *cleaner) add(ids ...fileframe.ID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, id := range ids {
		if len(c.queued) < maxQueued {
			c.queued[id] = struct{}{}
		}
		if tasks := c.records.config.Tasks; c.deleters < maxDeleters && tasks.Begin() {
			c.deleters++
			go func() {
				defer tasks.End()
				for id, ok := c.next(); ok; id, ok = c.next() {
					c.failed(c.clean(id))
				}
			}()
		}
	}
}

// next takes a file from the queue. If there is none, the deleter must end.
func (c *cleaner) next() (id fileframe.ID, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for id := range c.queued {
		delete(c.queued, id)
		return id, true
	}
	c.deleters--
	return id, false
}

// clean deletes the segments of a file that is gone, and then its record, unless the id has to stay taken.
func (c *cleaner) clean(id fileframe.ID) error {
	ctx, cancel := context.WithTimeout(c.ctx, deleteTime)
	defer cancel()
	old, err := c.records.get(ctx, id)
	if err != nil || !c.mayClean(old) {
		return err
	}
	if err := c.deleteSegments(ctx, old.folderOf(id), func(blob.Segment) bool { return true }); err != nil {
		return err
	}
	// The note and the mark are deleted before the record, so that the next pass repeats their deletion after a failure. The
	// mark goes last, because it must keep the file from being extended for as long as the note gives the time of the upload.
	for _, bucket := range []string{noteBucket, linkBucket} {
		if err := c.deleteIfGone(ctx, bucket, id); err != nil {
			return err
		}
	}
	_, err = c.records.update(ctx, id, func(r *record) error {
		switch {
		case *r != old:
		case r.is(erased):
			r.size, r.expires = 0, min(r.expires, time.Now().Add(takenFor).Unix())
		default:
			r.stage = absent
		}
		return nil
	})
	return err
}

// deleteIfGone deletes a file's mark or note, if it has one and is gone. It takes the record's lock, because a new upload
// has its note before it has a record.
func (c *cleaner) deleteIfGone(ctx context.Context, bucket string, id fileframe.ID) error {
	state, key := c.records.config.State, string(id[:])
	_, exists, err := state.Get(ctx, bucket, key)
	if !exists || err != nil {
		return err
	}
	return c.records.locks.Do(ctx, state, recordBucket, key, func(ctx context.Context) error {
		r, err := c.records.get(ctx, id)
		if err != nil || !r.isGone() {
			return err
		}
		return state.Delete(ctx, bucket, key)
	})
}

// sweepBucket deletes the marks or notes whose files are gone.
func (c *cleaner) sweepBucket(bucket string) error {
	ctx, cancel := context.WithTimeout(c.ctx, sweepTime)
	defer cancel()
	state := c.records.config.State
	records := newCursor(state.Range(ctx, recordBucket, ""))
	defer records.stop()
	for item, err := range state.Range(ctx, bucket, "") {
		r, _ := decodeRecord(records.seek(item.Key)) // if that fails, deleteIfGone finds out why
		if err := cmp.Or(err, records.err); err != nil {
			return err
		}
		if len(item.Key) != len(fileframe.ID{}) || !r.isGone() || r.stage == complete { // clean handles expired files
			continue
		}
		err = c.deleteIfGone(ctx, bucket, fileframe.ID([]byte(item.Key)))
		if err != nil && err != errRecord { // counting reports such a record
			return err
		}
	}
	return nil
}

// sweep deletes the segments in this relay's folder that belong to no file. A crash can leave such segments behind,
// and so does restoring the database. In a store that may be shared, sweep spares segments that have no record: this
// database may be a copy, and the segments may belong to files that the original has stored since.
func (c *cleaner) sweep() error {
	ctx, cancel := context.WithTimeout(c.ctx, sweepTime)
	defer cancel()
	folder, ok, err := readFolder(ctx, c.records.config.State)
	if !ok || err != nil {
		return err
	}
	var last fileframe.ID // segments of one file usually follow each other
	var known, orphaned bool
	needsRecord := mayBeShared(c.records.config.Store)
	return c.deleteSegments(ctx, hex.EncodeToString(folder[:]), func(s blob.Segment) bool {
		parts := strings.Split(s.Name, "/")
		id, err := hex.DecodeString(parts[1])
		if err != nil || len(parts) != 3 || len(id) != len(last) {
			return false
		}
		if !known || fileframe.ID(id) != last {
			r, err := c.records.get(ctx, fileframe.ID(id))
			last, known, orphaned = fileframe.ID(id), true, err == nil && r.isGone()
			if needsRecord && r.stage == absent {
				orphaned = false
			}
		}
		return orphaned
	})
}

// mayBeShared reports whether a copy of the database may use the same store, as is possible with a bucket. A store
// belongs to a single database if it is in memory, in the State, or on the relay's own disk (a blob.Gauge).
func mayBeShared(store blob.Store) bool {
	switch store.(type) {
	case *InState, blob.Gauge:
		return false
	}
	return store.Durable()
}

// deleteSegments deletes the segments in a folder for which selects returns true.
func (c *cleaner) deleteSegments(ctx context.Context, folder string, selects func(blob.Segment) bool) error {
	store := c.records.config.Store
	var names []string
	for s, err := range store.List(ctx, folder) {
		if err != nil {
			return err
		}
		if selects(s) {
			names = append(names, s.Name)
		}
		if len(names) == deleteBatch {
			if err := store.Delete(ctx, names); err != nil {
				return err
			}
			names = names[:0]
		}
	}
	if len(names) == 0 {
		return nil
	}
	return store.Delete(ctx, names)
}
