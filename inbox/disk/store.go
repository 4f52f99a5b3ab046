package disk

import (
	"context"
	"errors"
	"iter"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2"

	"github.com/sotto-relay/sotto/inbox"
)

// store is the [inbox.Store] of a DB.
type store struct{ *DB }

// Durable implements [inbox.DurabilityReporter].
func (store) Durable() bool { return true }

var (
	_ inbox.Store  = store{}
	_ inbox.Lister = store{}
)

// kept is what the index keeps of an entry beside what it knows itself.
type kept struct {
	stored, expires stamp
	form, flags     uint8
}

type record = inbox.Record[kept]

// entry returns an entry as it was put.
func entry(rec *record, data []byte) *inbox.Entry {
	return &inbox.Entry{
		To: rec.To(), From: rec.From(), ID: rec.ID, Form: rec.Value.form, Flags: rec.Value.flags, Data: data,
		Stored: rec.Value.stored.time(), Expires: rec.Value.expires.time(), Seq: rec.Seq,
	}
}

// entryOverhead is what an entry counts against Options.MaxBytes beside its data
// and names: about what it takes on disk, its key and its share of tables.
const entryOverhead = 128

func cost(to, from inbox.Address, size int) int64 {
	return int64(size+len(to.Name)+len(from.Name)) + entryOverhead
}

func costOf(rec *record) int64 { return cost(rec.To(), rec.From(), rec.Size) }

// Delete implements [inbox.Store].
func (s store) Delete(ctx context.Context, to inbox.Address, seqs ...uint64) (int, error) {
	var deleted int
	seqs = append([]uint64(nil), seqs...)
	ended, err := s.committer.run(ctx, func(g *group) {
		s.catalog.mu.Lock()
		defer s.catalog.mu.Unlock()
		for _, seq := range seqs {
			if rec := s.catalog.index.Find(to, seq); rec != nil {
				s.catalog.remove(g, rec)
				deleted++
			}
		}
	})
	if !ended {
		return 0, err
	}
	return deleted, err
}

// purgeBatch is how many entries Purge removes at once: a tenth of a millisecond,
// with as much again for Pebble. Puts that come meanwhile wait for it.
const purgeBatch = 64

// Purge implements [inbox.Store].
func (s store) Purge(ctx context.Context, limit int, expired func(*inbox.Entry)) (purged int, err error) {
	for more := true; more; {
		var gone []*record
		ended, err := s.committer.run(ctx, func(g *group) {
			s.catalog.mu.Lock()
			defer s.catalog.mu.Unlock()
			for now := s.clock.now(); len(gone) < min(purgeBatch, limit-purged); {
				rec := s.catalog.index.Expired(now)
				if rec == nil {
					break
				}
				s.catalog.remove(g, rec)
				gone = append(gone, rec)
			}
		})
		if !ended {
			return purged, err
		}
		purged += len(gone)
		for _, rec := range gone {
			if expired != nil {
				expired(entry(rec, nil))
			}
		}
		if err != nil {
			return purged, err
		}
		more = len(gone) == purgeBatch
	}
	return purged, nil
}

// Entries implements [inbox.Store]. It yields what is durable, and ends with the
// last entry that was when it began. An entry that the disk has damaged is left
// out, logged and counted ([DB.Damaged]); if it is put again it is stored anew.
func (s store) Entries(ctx context.Context, to inbox.Address, from uint64) iter.Seq2[*inbox.Entry, error] {
	return func(yield func(*inbox.Entry, error) bool) {
		var batch [64]*record
		last := s.committer.durable.Load()
		for next := from; ; {
			found, err := s.visible(ctx, batch[:], to, next, last)
			if err != nil {
				yield(nil, err)
				return
			}
			for _, rec := range batch[:found] {
				e, err := s.read(ctx, rec)
				switch {
				case err != nil:
					yield(nil, err)
					return
				case e != nil && !yield(e, nil):
					return
				}
			}
			if found < len(batch) {
				return
			}
			next = batch[found-1].Seq + 1
		}
	}
}

func (s store) visible(ctx context.Context, batch []*record, to inbox.Address, from, last uint64) (int, error) {
	if err := s.engine.check(ctx); err != nil {
		return 0, err
	}
	s.catalog.mu.Lock()
	defer s.catalog.mu.Unlock()
	return s.catalog.index.Visible(batch, to, from, last, s.clock.now()), nil
}

// read returns an entry with its data, or nil when it has expired, is gone, or
// is damaged.
func (s store) read(ctx context.Context, rec *record) (*inbox.Entry, error) {
	if err := s.engine.check(ctx); err != nil {
		return nil, err
	}
	if rec.Expires <= s.clock.now() { // the body of the loop takes its time
		return nil, nil
	}
	data, err := s.data(rec)
	if err == nil {
		return entry(rec, data), nil
	}
	if down := s.Err(); down != nil {
		return nil, down
	}
	s.catalog.mu.Lock()
	defer s.catalog.mu.Unlock()
	switch {
	case s.catalog.index.Find(rec.To(), rec.Seq) != rec:
		return nil, nil
	case isDamage(err), errors.Is(err, syscall.EIO):
		rec.Leased = inbox.Never      // finding out again would take long
		s.catalog.index.ForgetID(rec) // its sender may send it again
		s.engine.damage("skipped a message that cannot be read; restore a backup, or restart with --quarantine", err)
		return nil, nil
	}
	return nil, err
}

// data reads the data of an entry.
func (s store) data(rec *record) ([]byte, error) {
	data := make([]byte, 0, rec.Size)
	collect := func(body []byte) error {
		data = append(data, body...)
		return nil
	}
	n := parts(rec.Size)
	if n == 0 {
		collect = func(body []byte) error {
			_, inline, err := parseEntry(body)
			data = append(data, inline...)
			return err
		}
	}
	for i := range max(1, n) {
		key := partKey(rec.Seq, i)
		if n == 0 {
			key = seqKey(entrySpace, rec.Seq)
		}
		if err := s.engine.get(key, collect); errors.Is(err, pebble.ErrNotFound) {
			return nil, errDamaged // the index has it
		} else if err != nil {
			return nil, err
		}
	}
	if len(data) != rec.Size {
		return nil, errDamaged
	}
	return data, nil
}

// Lease implements [inbox.Store].
func (s store) Lease(ctx context.Context, to inbox.Address, until time.Time, seqs ...uint64) (leased []uint64, err error) {
	err = s.each(ctx, to, seqs, func(rec *record) {
		if now := s.clock.now(); rec.Expires > now && rec.Leased <= now {
			rec.Leased = s.clock.since(until)
			leased = append(leased, rec.Seq)
		}
	})
	return leased, err
}

// Release implements [inbox.Store].
func (s store) Release(ctx context.Context, to inbox.Address, seqs ...uint64) error {
	return s.each(ctx, to, seqs, func(rec *record) { rec.Leased = 0 })
}

func (s store) each(ctx context.Context, to inbox.Address, seqs []uint64, do func(*record)) error {
	if err := s.engine.check(ctx); err != nil {
		return err
	}
	s.catalog.mu.Lock()
	defer s.catalog.mu.Unlock()
	for _, seq := range seqs {
		if rec := s.catalog.index.Find(to, seq); rec != nil {
			do(rec)
		}
	}
	return nil
}

// Count implements [inbox.Store].
func (s store) Count(ctx context.Context, to inbox.Address) (messages int, bytes int64, err error) {
	if err := s.engine.check(ctx); err != nil {
		return 0, 0, err
	}
	s.catalog.mu.Lock()
	defer s.catalog.mu.Unlock()
	messages, bytes = s.catalog.index.Count(to, s.clock.now())
	return messages, bytes, nil
}

// Totals implements [inbox.Store].
func (s store) Totals(ctx context.Context) (messages int, bytes int64, err error) {
	if err := s.engine.check(ctx); err != nil {
		return 0, 0, err
	}
	messages, bytes = s.catalog.sum()
	return messages, bytes, nil
}

// Addressees implements [inbox.Lister].
func (s store) Addressees(ctx context.Context) ([]inbox.Address, error) {
	if err := s.engine.check(ctx); err != nil {
		return nil, err
	}
	s.catalog.mu.Lock()
	defer s.catalog.mu.Unlock()
	return s.catalog.index.Addressees(), nil
}

// Fill is like inbox.Memory.Fill, for the nearest of the store's limits and the size of the disk. It
// returns zeros below four fifths of that, so that senders do not usually wait for the catalog's lock.
func (s store) Fill(size int) (used, added float64) { return s.space.fill(size) }

// RealmTotals is like inbox.Memory.RealmTotals.
func (s store) RealmTotals(ctx context.Context, r inbox.Realm) (messages int, bytes int64, err error) {
	if err := s.engine.check(ctx); err != nil {
		return 0, 0, err
	}
	s.catalog.mu.Lock()
	defer s.catalog.mu.Unlock()
	messages, bytes = s.catalog.index.RealmSum(r)
	return messages, bytes, nil
}

// Capacity is like inbox.Memory.Capacity. It takes the size of the disk into account.
func (s store) Capacity() (messages int, bytes int64, overhead int) {
	return s.space.o.MaxMessages, s.space.capacity(), entryOverhead
}
