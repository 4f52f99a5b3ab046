package disk

import (
	"bytes"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/expiry"
	"github.com/sotto-relay/sotto/internal/retry"
)

// extendBatch is how many entries one step of Extend writes.
const extendBatch = 256

// Extend implements [expiry.Extender]. On a full disk it extends the entries in memory, and a later call writes that.
func (s store) Extend(ctx context.Context, letters, logs bool, before time.Time) error {
	until := newStamp(s.clock.fix(time.Now().Add(expiry.Lasting)))
	before = s.clock.fix(before)
	if logs {
		if err := s.extendLogs(ctx, before, until); err != nil && !errors.Is(err, inbox.ErrStorageFull) {
			return err
		}
	}
	deadline := s.clock.since(before)
	due := s.catalog.selectRecords(func(rec *record) bool {
		switch v := &rec.Value; {
		case v.unwritten:
			return true
		case rec.Expires >= deadline:
			return false
		case rec.To().Realm == logRealm: // This is a log entry in the format of version 1.
			return logs
		default:
			return letters && expiry.IsBriefLetter(rec.To(), v.stored.time(), v.expires.time())
		}
	})
	var count int
	for batch := range slices.Chunk(due, extendBatch) {
		began := time.Now()
		n, err := s.extendRecords(ctx, batch, until)
		if err != nil {
			return err
		}
		count += n
		clear(batch) // these records have been replaced, and must not stay in memory
		if !retry.Sleep(ctx, time.Since(began)) {
			return ctx.Err()
		}
	}
	if count > 0 {
		s.engine.log.Info("inbox store: extended the lifetimes of messages to 100 years", "dir", s.engine.dir, "messages", count)
	}
	return nil
}

// selectRecords returns the records of the index for which selects returns true. It holds mu for one inbox at a time.
func (c *catalog) selectRecords(selects func(*record) bool) (selected []*record) {
	for _, to := range c.addressees() {
		c.mu.Lock()
		for rec := range c.index.Of(to) {
			if selects(rec) {
				selected = append(selected, rec)
			}
		}
		c.mu.Unlock()
	}
	return selected
}

// extendRecords gives entries a later expiry, except for letters that are not sealed, and returns their number.
func (db *DB) extendRecords(ctx context.Context, records []*record, until stamp) (count int, err error) {
	values := make([][]byte, len(records))
	for i, rec := range records {
		// An entry that is gone or damaged needs no extension, and one that is being written is of this release.
		if values[i], err = db.extendedValue(rec, until); err != nil && !isDamage(err) && !errors.Is(err, pebble.ErrNotFound) {
			return 0, err
		}
		if values[i] != nil {
			count++
		}
	}
	_, err = db.committer.run(ctx, func(g *group) {
		isFull := db.committer.hasPostponed() || db.space.diskFull(db.o.Reserve)
		c := &db.catalog
		c.mu.Lock()
		defer c.mu.Unlock()
		for i, rec := range records {
			if values[i] == nil || c.index.Find(rec.To(), rec.Seq) != rec {
				continue
			}
			v := rec.Value
			v.expires, v.unwritten = until, isFull
			c.index.Replace(rec, rec.Size, db.clock.expiry(until.time()), v)
			if !isFull {
				_ = g.batch.Set(seqKey(entrySpace, rec.Seq), values[i], nil)
				db.space.spend(int64(len(values[i])))
			}
		}
	})
	if errors.Is(err, inbox.ErrStorageFull) { // the change is written when there is room
		return count, nil
	}
	return count, err
}

// extendedValue returns the value of an entry with a new expiry, or nil for a letter that is not sealed.
func (db *DB) extendedValue(rec *record, until stamp) ([]byte, error) {
	key := seqKey(entrySpace, rec.Seq)
	var h header
	var data []byte
	err := db.engine.get(key, func(body []byte) (err error) {
		h, data, err = parseEntry(bytes.Clone(body))
		return err
	})
	if err != nil {
		return nil, err
	}
	lasts := h.to.Realm == logRealm || expiry.IsSealedLetter(h.to, data)
	if !lasts && h.kind&external != 0 {
		err = db.engine.get(partKey(rec.Seq, 0), func(part []byte) error {
			lasts = expiry.IsSealedLetter(h.to, part)
			return nil
		})
	}
	if !lasts {
		return nil, err
	}
	h.expires = until
	return seal(append(h.append(nil), data...), key), nil
}
