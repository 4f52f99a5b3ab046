package disk

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/sotto-relay/sotto/inbox"
)

// What follows is for operators, mostly while no relay runs. None of it shows
// what messages hold. Expired entries that have not been purged are included.

// Recipients lists all recipients, in order of their addresses.
func (db *DB) Recipients(ctx context.Context) ([]inbox.Recipient, error) {
	if err := db.engine.check(ctx); err != nil {
		return nil, err
	}
	addresses := db.catalog.addressees()
	slices.SortFunc(addresses, inbox.Address.Compare)
	var list []inbox.Recipient
	for _, to := range addresses {
		db.catalog.mu.Lock() // Lock for one inbox at a time, because a relay may be using the store.
		r := db.catalog.index.Summarize(to, func(k kept) time.Time { return k.stored.time() })
		if id, ok := logOf(to); ok {
			if l := db.catalog.logs.byID[id]; l != nil {
				r.Messages, r.Bytes, r.Oldest = r.Messages+l.messages, r.Bytes+l.bytes, l.oldest.time()
			}
		}
		db.catalog.mu.Unlock()
		if r.Messages > 0 {
			list = append(list, r)
		}
	}
	return list, nil
}

// Messages lists a recipient's messages, oldest first.
func (db *DB) Messages(ctx context.Context, to inbox.Address) ([]inbox.Message, error) {
	if err := db.engine.check(ctx); err != nil {
		return nil, err
	}
	var list []inbox.Message
	var l *logInfo
	db.catalog.mu.Lock()
	for rec := range db.catalog.index.Of(to) {
		list = append(list, inbox.Message{
			Seq: rec.Seq, From: rec.From(), Bytes: rec.Size,
			Stored: rec.Value.stored.time(), Expires: rec.Value.expires.time(),
		})
	}
	if id, ok := logOf(to); ok {
		l = db.catalog.logInfo(id)
	}
	db.catalog.mu.Unlock()
	if l == nil {
		return list, nil
	}
	var older []inbox.Message
	err := db.view(l, func(v *logView) {
		for e := range v.entries(0) {
			if v.err = ctx.Err(); v.err != nil {
				return
			}
			older = append(older, inbox.Message{Seq: e.seq, From: e.from, Bytes: e.size, Stored: e.stored.time(), Expires: e.expires.time()})
		}
	})
	if err != nil {
		return nil, err
	}
	return append(older, list...), nil
}

// Remove deletes all messages of a recipient and returns how many it deleted. To delete
// the expired messages of all recipients, call Purge on [DB.Inbox].
func (db *DB) Remove(ctx context.Context, to inbox.Address) (removed int, err error) {
	list, err := db.Messages(ctx, to)
	for chunk := range slices.Chunk(list, purgeBatch) {
		var seqs []uint64
		for _, m := range chunk {
			seqs = append(seqs, m.Seq)
		}
		n, err := db.Inbox().Delete(ctx, to, seqs...)
		removed += n
		if err != nil {
			return removed, err
		}
	}
	return removed, err
}

// A Check is the result of [DB.Check]. Its counts cover the intact data.
type Check struct {
	Messages int
	Bytes    int64    // Bytes is the total size of the messages' data.
	Values   int      // Values is the number of values in the state.
	Damaged  []string // one sentence per damaged message or part of the state
}

// Check reads all messages and state values and verifies their checksums, without modifying the store.
// Damage is reported in the result, not as an error. The contents of [DB.Files] have no checksums, and
// are not checked. Damaged messages are never delivered; to remove the damage, restore a backup or
// open with Options.Quarantine.
//
// Messages are looked up one by one, as for delivery, because a sequential scan would
// attribute the damage of one table to messages in others.
func (db *DB) Check(ctx context.Context) (c Check, err error) {
	if err := db.engine.check(ctx); err != nil {
		return c, err
	}
	db.catalog.mu.Lock()
	all := slices.Collect(db.catalog.index.All())
	db.catalog.mu.Unlock()
	last := db.committer.durable.Load() // Pebble may not have those behind it yet
	all = slices.DeleteFunc(all, func(rec *record) bool { return rec.Seq > last })
	slices.SortFunc(all, func(a, b *record) int { return cmp.Compare(a.Seq, b.Seq) })
	for _, rec := range all {
		err := db.verify(ctx, rec)
		switch {
		case err == nil:
			c.Messages++
			c.Bytes += int64(rec.Size)
		case isDamage(err):
			c.Damaged = append(c.Damaged, fmt.Sprintf("message %d cannot be read: %s", rec.Seq, blame(err)))
		default:
			return c, err
		}
	}
	if err := db.checkLogs(ctx, &c); err != nil {
		return c, err
	}
	err = db.engine.scan([]byte{stateSpace}, visitor{
		use: func([]byte, []byte) error { c.Values++; return ctx.Err() },
		bad: func(_ []byte, err error) error {
			c.Damaged = append(c.Damaged, "a part of the state cannot be read: "+blame(err))
			return ctx.Err()
		},
	})
	return c, err
}

// checkLogs is Check for the logs.
func (db *DB) checkLogs(ctx context.Context, c *Check) error {
	for _, id := range db.catalog.logIDs() {
		if err := db.viewLog(id, func(v *logView) { db.checkLog(ctx, v, c) }); err != nil {
			return err
		}
	}
	for _, space := range []byte{headSpace, idSpace, earlySpace} {
		err := db.engine.scan([]byte{space}, visitor{
			use: func([]byte, []byte) error { return ctx.Err() },
			bad: func(_ []byte, err error) error {
				c.Damaged = append(c.Damaged, "a part of the index of logs cannot be read: "+blame(err))
				return ctx.Err()
			},
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (db *DB) checkLog(ctx context.Context, v *logView, c *Check) {
	found, reported := 0, len(c.Damaged)
	v.bad = func(err error) error {
		if !isDamage(err) {
			return err
		}
		c.Damaged = append(c.Damaged, fmt.Sprintf("a part of log %x cannot be read: %s", v.id, blame(err)))
		return nil
	}
	for e := range v.entries(0) {
		found++
		intact := true
		if e.kind&external != 0 {
			_, intact = v.external(&e)
		}
		if v.err = cmp.Or(v.err, ctx.Err()); v.err != nil {
			return
		}
		if intact {
			c.Messages++
			c.Bytes += int64(e.size)
		}
	}
	db.catalog.mu.Lock()
	defer db.catalog.mu.Unlock()
	if found != v.messages && len(c.Damaged) == reported && db.catalog.logInfo(v.id).logHead == v.logHead {
		c.Damaged = append(c.Damaged, fmt.Sprintf("log %x has only %d of its %d entries", v.id, found, v.messages))
	}
}

// blame says in words for operators what is damaged.
func blame(err error) string {
	if info := pebble.ExtractDataCorruptionInfo(err); info != nil {
		return "the file " + info.Path + " is damaged"
	}
	if pebble.IsCorruptionError(err) {
		return "a file of the store is damaged"
	}
	return "the stored data is corrupt"
}

// verify reads a message. One that is gone meanwhile is fine.
func (db *DB) verify(ctx context.Context, rec *record) error {
	if err := db.engine.check(ctx); err != nil {
		return err
	}
	err := db.engine.get(seqKey(entrySpace, rec.Seq), func(body []byte) error {
		_, _, err := parseEntry(body)
		return err
	})
	if err == nil {
		_, err = store{db}.data(rec)
	}
	if err == nil {
		return nil
	}
	if errors.Is(err, pebble.ErrNotFound) {
		err = errDamaged // the index has it
	}
	db.catalog.mu.Lock()
	defer db.catalog.mu.Unlock()
	if db.catalog.index.Find(rec.To(), rec.Seq) != rec {
		return nil
	}
	return err
}
