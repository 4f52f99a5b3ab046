package disk

import (
	"cmp"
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
	unwritten       bool // expires has been extended, but not on the disk
}

func (h *header) kept() kept {
	return kept{stored: h.stored, expires: h.expires, form: h.form, flags: h.flags}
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
	var failure error
	seqs = append([]uint64(nil), seqs...)
	ended, err := s.committer.run(ctx, func(g *group) {
		if _, isLog := logOf(to); isLog && !s.committer.mayPostpone() {
			failure = errDiskFull
			return
		}
		deleted, failure = s.catalog.delete(s.engine, g, to, seqs)
	})
	if !ended {
		return 0, err
	}
	return deleted, cmp.Or(err, failure)
}

// purgeBatch is how many entries Purge removes at once: a tenth of a millisecond,
// with as much again for Pebble. Puts that come meanwhile wait for it.
const purgeBatch = 64

// Purge implements [inbox.Store]. It removes nothing while the clock is in doubt.
func (s store) Purge(ctx context.Context, limit int, expired func(*inbox.Entry)) (purged int, err error) {
	for {
		var gone []*inbox.Entry
		var more bool
		var failure error
		ended, err := s.committer.run(ctx, func(g *group) { gone, more, failure = s.purge(g, min(purgeBatch, limit-purged)) })
		if !ended {
			return purged, err
		}
		purged += len(gone)
		for _, e := range gone {
			if expired != nil {
				expired(e)
			}
		}
		if err = cmp.Or(err, failure); err != nil || !more || purged >= limit {
			return purged, err
		}
	}
}

// purge removes up to limit expired entries with g, and reports whether there may be more.
func (s store) purge(g *group, limit int) (gone []*inbox.Entry, more bool, err error) {
	s.scrubIfDue()
	if s.clock.inDoubt() {
		return nil, false, nil
	}
	s.catalog.mu.Lock()
	for now := s.clock.now(); len(gone) < limit; {
		rec := s.catalog.index.Expired(now)
		if rec == nil {
			break
		}
		s.catalog.remove(g, rec)
		gone = append(gone, entry(rec, nil))
	}
	s.catalog.mu.Unlock()
	now := newStamp(s.clock.wall())
	for visited := 0; len(gone) < limit && visited < purgeBatch && err == nil; visited++ {
		l := s.catalog.logs.due(now)
		if l == nil {
			return gone, false, nil
		}
		if !s.committer.mayPostpone() {
			return gone, false, errDiskFull
		}
		ed := s.catalog.editLog(s.engine, g, l.id)
		gone = append(gone, ed.purge(now, limit-len(gone))...)
		err = ed.err
		ed.close()
	}
	return gone, true, err
}

// Entries implements [inbox.Store]. It yields what is durable, and ends with the
// last entry that was when it began. An entry that the disk has damaged is left
// out, logged and counted ([DB.Damaged]); if it is put again it is stored anew.
func (s store) Entries(ctx context.Context, to inbox.Address, from uint64) iter.Seq2[*inbox.Entry, error] {
	return func(yield func(*inbox.Entry, error) bool) {
		last := s.committer.durable.Load()
		if id, ok := logOf(to); ok {
			s.readLog(ctx, id, from, last, yield)
		} else {
			s.readInbox(ctx, to, from, last, yield)
		}
	}
}

// readInbox is Entries for the entries in the index, up to the Seq last.
func (s store) readInbox(ctx context.Context, to inbox.Address, from, last uint64, yield func(*inbox.Entry, error) bool) {
	var batch [64]*record
	for {
		found, err := s.visible(ctx, batch[:], to, from, last)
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
		from = batch[found-1].Seq + 1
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
func (s store) data(rec *record) (data []byte, err error) {
	if parts(rec.Size) > 0 {
		return readParts(s.engine.get, rec.Seq, rec.Size)
	}
	err = s.engine.get(seqKey(entrySpace, rec.Seq), func(body []byte) error {
		_, inline, err := parseEntry(body)
		data = append([]byte{}, inline...)
		return err
	})
	return complete(data, rec.Size, err)
}

// readParts reads external data with a function like engine.lookup.
func readParts(get func(key []byte, use func([]byte) error) error, seq uint64, size int) (data []byte, err error) {
	if parts(size) > 1 { // otherwise append allocates, and need not clear the memory first
		data = make([]byte, 0, size)
	}
	for i := 0; i < parts(size) && err == nil; i++ {
		err = get(partKey(seq, i), func(body []byte) error {
			data = append(data, body...)
			return nil
		})
	}
	return complete(data, size, err)
}

// complete returns the result of reading data that must exist and have a size.
func complete(data []byte, size int, err error) ([]byte, error) {
	if errors.Is(err, pebble.ErrNotFound) || err == nil && len(data) != size {
		err = errDamaged
	}
	if err != nil {
		return nil, err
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
	if err == nil {
		err = s.eachInLog(to, seqs, func(e *logEntry) {
			if s.isVisible(e) {
				s.catalog.logs.leases[e.seq] = s.clock.since(until)
				leased = append(leased, e.seq)
			}
		})
	}
	return leased, err
}

// Release implements [inbox.Store].
func (s store) Release(ctx context.Context, to inbox.Address, seqs ...uint64) error {
	if err := s.each(ctx, to, seqs, func(rec *record) { rec.Leased = 0 }); err != nil {
		return err
	}
	return s.eachInLog(to, seqs, func(e *logEntry) { delete(s.catalog.logs.leases, e.seq) })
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
	var l *logInfo
	s.catalog.mu.Lock()
	messages, bytes = s.catalog.index.Count(to, s.clock.now())
	if id, ok := logOf(to); ok {
		l = s.catalog.logInfo(id)
	}
	s.catalog.mu.Unlock()
	if l == nil {
		return messages, bytes, nil
	}
	n, size, err := s.countLog(l)
	return messages + n, bytes + size, err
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
	return s.catalog.addressees(), nil
}

// Fill implements [inbox.Gauge], for the nearest of the store's limits and the size of the disk. It
// returns zeros below four fifths of that, so that senders do not usually wait for the catalog's lock.
func (s store) Fill(size int) (used, added float64) { return s.space.fill(size) }

// RealmTotals implements [inbox.Meter].
func (s store) RealmTotals(ctx context.Context, r inbox.Realm) (messages int, bytes int64, err error) {
	if err := s.engine.check(ctx); err != nil {
		return 0, 0, err
	}
	s.catalog.mu.Lock()
	defer s.catalog.mu.Unlock()
	messages, bytes = s.catalog.index.RealmSum(r)
	if r == logRealm {
		messages, bytes = messages+s.catalog.logs.messages, bytes+s.catalog.logs.bytes
	}
	return messages, bytes, nil
}

// Capacity implements [inbox.Meter]. It takes the size of the disk into account.
func (s store) Capacity() (messages int, bytes int64, overhead int) {
	return s.space.o.MaxMessages, s.space.capacity(), entryOverhead
}

// Logs returns how many logs the store holds and can hold. Their entries do not count against the number of
// messages that Capacity returns.
func (s store) Logs() (n, limit int) {
	s.catalog.mu.Lock()
	defer s.catalog.mu.Unlock()
	return len(s.catalog.logs.byID), s.space.maxLogs()
}
