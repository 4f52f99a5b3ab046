package disk

import (
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/sotto-relay/sotto/inbox"
)

// A replaced entry keeps its key, and holds its data itself whatever its size, so that keys in dataSpace are still
// set only once. Pebble keeps the old value until a compaction happens to meet both. Each replacement therefore
// leaves a marker, which tells DB.scrub what to compact.

const (
	scrubEvery = time.Hour // minimum pause between scrubs in the background
	scrubBatch = 4096      // markers
)

var errNotLog = errors.New("disk: only the entries of logs can be replaced")

// PutAndReplace implements [inbox.Rewriter], but only for logs. After an error, all of it may still take effect.
func (s store) PutAndReplace(ctx context.Context, e *inbox.Entry, q inbox.Quota, replacements []*inbox.Entry) inbox.Result {
	if _, isLog := logOf(e.To); !isLog {
		return inbox.Result{Err: errNotLog}
	}
	if slices.ContainsFunc(replacements, func(r *inbox.Entry) bool { return len(r.Data) > partSize }) {
		return inbox.Result{Err: errName}
	}
	done := make(chan inbox.Result, 1)
	p := s.newPut()
	p.done, p.quota, p.rewrites, p.isRewrite = func(r inbox.Result) { done <- r }, q, replacements, true
	s.submit(ctx, p, e)
	return <-done
}

// A rewrite is an entry with what replaces its data and flags.
type rewrite struct {
	old logEntry
	new *inbox.Entry
}

// findRewrites returns the rewrites that apply once the victims have been dropped, and the bytes that they add.
func (p *put) findRewrites(ed *logEditor, victims []logEntry) (rewrites []rewrite, growth int64) {
	for _, r := range p.rewrites {
		if len(victims) > 0 && r.Seq <= victims[len(victims)-1].seq {
			continue
		}
		if old := ed.get(r.Seq); old != nil && old.id == r.ID && old.flags == 0 {
			rewrites, growth = append(rewrites, rewrite{*old, r}), growth+int64(len(r.Data)-old.size)
		}
	}
	return rewrites, growth
}

// rewrite replaces an entry. The caller holds catalog.mu.
func (ed *logEditor) rewrite(r rewrite) {
	e, b := r.old, ed.group.batch
	e.kind, e.flags, e.size, e.data = e.kind&^external, r.new.Flags, len(r.new.Data), bytes.Clone(r.new.Data)
	key := ed.id.entryKey(e.seq)
	_ = b.Set(key, seal(e.appendTrailer(append(e.header.append(nil), e.data...)), key), nil)
	for i := range parts(r.old.size) {
		_ = b.Delete(partKey(e.seq, i), nil)
	}
	ed.group.markReplaced(key, r.old.kind)
	ed.catalog.freed.Add(int64(r.old.size))

	if i, found := search(ed.added, e.seq); found {
		ed.added = slices.Clone(ed.added)
		ed.added[i] = e
	} else {
		i, _ = search(ed.replaced, e.seq)
		ed.replaced = slices.Insert(slices.Clone(ed.replaced), i, e)
	}
	h, growth := ed.logHead, int64(e.size-r.old.size)
	h.bytes, h.cost = h.bytes+growth, h.cost+growth
	ed.update(h)
}

func scrubPrefix() []byte { return metaKey("replaced") }

// markReplaced writes the marker for an entry's key. kind is that of the former value.
func (g *group) markReplaced(entryKey []byte, kind uint8) {
	key := append(scrubPrefix(), entryKey...)
	_ = g.batch.Set(key, seal([]byte{kind}, key), nil)
}

// scrub removes the former data of replaced entries from Pebble's tables.
func (db *DB) scrub(ctx context.Context) error {
	errEnough := errors.New("the batch is full")
	for more := true; more; {
		var markers, ranges [][]byte // each range begins with its prefix
		err := db.engine.scan(scrubPrefix(), visitor{
			bad: func(_ []byte, err error) error { return err },
			use: func(key, body []byte) error {
				entryKey := bytes.Clone(key[len(scrubPrefix()):])
				if len(entryKey) != logKeySize || len(body) != 1 {
					return errDamaged
				}
				markers, ranges = append(markers, bytes.Clone(key)), append(ranges, entryKey)
				if body[0]&external != 0 {
					ranges = append(ranges, seqKey(dataSpace, binary.BigEndian.Uint64(entryKey[logPrefixSize:])))
				}
				if len(markers) == scrubBatch {
					return errEnough
				}
				return nil
			},
		})
		if more = errors.Is(err, errEnough); more || err == nil && len(markers) > 0 {
			if err = db.space.compactPrefixes(ctx, ranges); err == nil {
				_, err = db.committer.run(ctx, func(g *group) {
					for _, key := range markers {
						_ = g.batch.Delete(key, nil)
					}
				})
			}
		}
		if err != nil {
			return cmp.Or(db.engine.check(ctx), fmt.Errorf("inbox store: cannot remove the content of deleted entries from the files: %w", err))
		}
	}
	return nil
}

// scrubIfDue starts a scrub in the background, at most once in scrubEvery. Only op.apply may call it.
func (db *DB) scrubIfDue() {
	e, now := db.engine, db.clock.now()
	if now-db.scrubbed < scrubEvery || db.space.exhausted() {
		return
	}
	db.scrubbed = now
	e.background.Go(func() {
		if err := db.scrub(e.ctx); err != nil && e.err() == nil {
			e.log.Warn("inbox store: the content of deleted entries stays on the disk; this is retried in an hour", "dir", e.dir, "err", line(err))
		}
	})
}
