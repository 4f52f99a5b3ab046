package disk

import (
	"bytes"
	"cmp"
	"errors"
	"iter"
	"slices"

	"github.com/cockroachdb/pebble/v2"

	"github.com/sotto-relay/sotto/inbox"
	"github.com/sotto-relay/sotto/internal/wire/fields"
)

// A logView reads a log from Pebble, together with the changes that Pebble does not have yet. It belongs to
// one goroutine, which must be allowed to use Pebble until close.
//
// It skips and reports what is damaged. After any other error it finds nothing more, and err is set.
type logView struct {
	*logInfo
	engine *engine
	bad    func(error) error // is told of each failed read, and returns nil to skip it
	it     *pebble.Iterator  // it iterates over the entries. It is nil until it is needed.
	err    error
}

func (v *logView) close() {
	if v.it != nil {
		_ = v.it.Close() // its error has been handled
	}
}

// skip handles the error of a read, and reports whether reading may continue.
func (v *logView) skip(err error) bool {
	if v.err == nil {
		v.err = v.bad(err)
	}
	return v.err == nil
}

func (v *logView) isRemoved(seq uint64) bool {
	_, found := slices.BinarySearch(v.removed, seq)
	return found || seq < v.first
}

// lastWritten returns the greatest Seq that has to be looked up in Pebble.
func (v *logView) lastWritten() uint64 {
	if len(v.added) > 0 {
		return v.added[0].seq - 1
	}
	return v.last
}

// get returns an entry, or nil.
func (v *logView) get(seq uint64) *logEntry {
	if v.isRemoved(seq) {
		return nil
	}
	if seq <= v.lastWritten() {
		return v.load(seq)
	}
	if i, found := search(v.added, seq); found {
		return &v.added[i]
	}
	return nil
}

func search(entries []logEntry, seq uint64) (i int, found bool) {
	return slices.BinarySearchFunc(entries, seq, func(e logEntry, seq uint64) int { return cmp.Compare(e.seq, seq) })
}

// load returns an entry that Pebble has, or nil.
func (v *logView) load(seq uint64) *logEntry {
	if i, found := search(v.replaced, seq); found {
		return &v.replaced[i]
	}
	var e logEntry
	key := v.id.entryKey(seq)
	if !v.lookup(key, func(body []byte) (err error) {
		e, err = v.engine.readLogEntry(key, bytes.Clone(body))
		return err
	}) {
		return nil
	}
	return &e
}

// lookup calls use with a value, and reports whether it exists and is intact.
func (v *logView) lookup(key []byte, use func(body []byte) error) bool {
	err := v.engine.lookup(key, use)
	if err != nil && !errors.Is(err, pebble.ErrNotFound) {
		v.skip(err)
	}
	return err == nil
}

// find returns the entry with a sender and an ID that is not zero, or nil.
func (v *logView) find(from inbox.Address, id inbox.ID) *logEntry {
	for i := range v.added {
		if e := &v.added[i]; e.id == id && e.from == from && !v.isRemoved(e.seq) {
			return e
		}
	}
	var seq uint64
	if v.messages == 0 || !v.lookup(v.id.idKey(from, id), func(body []byte) error {
		seq = (&fields.Reader{Rest: body}).Uint64()
		return nil
	}) {
		return nil
	}
	return v.get(seq)
}

// entries yields the entries from a Seq on. Their data is valid only during the call of yield, which must not
// start another iteration.
func (v *logView) entries(from uint64) iter.Seq[logEntry] {
	return func(yield func(logEntry) bool) {
		from = max(from, v.first)
		each := func(e logEntry) bool { return e.seq < from || v.isRemoved(e.seq) || yield(e) }
		if v.messages == 0 || !v.scan(from, v.lastWritten(), each) {
			return
		}
		for _, e := range v.added {
			if !each(e) {
				return
			}
		}
	}
}

// scan yields what Pebble has from one Seq to another, and reports whether it got to the end.
func (v *logView) scan(from, last uint64, yield func(logEntry) bool) bool {
	if v.it == nil && v.err == nil && from <= last {
		v.it, v.err = v.engine.pebble.NewIter(&pebble.IterOptions{LowerBound: v.id.entryKey(v.first), UpperBound: v.id.entryKey(last + 1)})
	}
	for v.err == nil && from <= last {
		for ok := v.it.SeekGE(v.id.entryKey(from)); ok; ok = v.it.Next() {
			e, err := v.current()
			if err == nil && !yield(e) || err != nil && !v.skip(err) {
				return false
			}
			if from = max(from, e.seq) + 1; from > last {
				return true
			}
		}
		if err := v.it.Error(); err == nil || !v.skip(err) {
			break
		}
		next, ok := v.resume(from, last)
		if !ok {
			return v.scanTail(from, last, yield)
		}
		from = next
	}
	return v.err == nil
}

// current returns the entry at the iterator.
func (v *logView) current() (logEntry, error) {
	body, err := bodyAt(v.it)
	if err != nil {
		return logEntry{}, err
	}
	e, err := v.engine.readLogEntry(v.it.Key(), body)
	if i, found := search(v.replaced, e.seq); found && err == nil {
		e = v.replaced[i]
	}
	return e, err
}

// bodyAt returns the body of the value at an iterator, which is valid until that moves.
func bodyAt(it *pebble.Iterator) ([]byte, error) {
	value, err := it.ValueAndErr()
	if err != nil {
		return nil, err
	}
	return unseal(value, it.Key())
}

// resume returns the first Seq after a damaged one at which the iterator works again. It searches like the
// function resume, but only up to last, because each failed seek is slow.
func (v *logView) resume(damaged, last uint64) (next uint64, ok bool) {
	works := func(seq uint64) bool {
		v.it.SeekGE(v.id.entryKey(seq))
		return v.it.Error() == nil
	}
	for step := uint64(1); ; step *= 2 {
		if damaged == last {
			return 0, false
		}
		if next = damaged + min(step, last-damaged); works(next) {
			break
		}
		damaged = next
	}
	for next-damaged > 1 {
		if middle := damaged + (next-damaged)/2; works(middle) {
			next = middle
		} else {
			damaged = middle
		}
	}
	return next, true
}

// scanTail is scan for a log whose end is in a damaged block. The iterator then fails even for entries that
// were added later and are in other files, so scanTail follows the entries' links back from the last one.
func (v *logView) scanTail(from, last uint64, yield func(logEntry) bool) bool {
	var seqs []uint64
	if len(v.added) > 0 {
		last = v.added[0].previous
	}
	for seq := last; seq >= from; {
		e := v.load(seq)
		if e == nil {
			break
		}
		seqs, seq = append(seqs, seq), e.previous
	}
	for _, seq := range slices.Backward(seqs) {
		if e := v.load(seq); v.err != nil || e != nil && !yield(*e) {
			return false
		}
	}
	return v.err == nil
}

// expired calls take for each expired entry, until it returns false. It returns a time before which none of
// the entries expires that were not taken.
//
// An entry that is not early expires no sooner than any before it, so the scan ends at the first live one.
func (v *logView) expired(now stamp, take func(logEntry) bool) (due stamp) {
	if now.before(v.due) {
		return v.due
	}
	due, live := never, v.last
	for e := range v.entries(0) {
		if now.before(e.deadline()) {
			due, live = e.deadline(), e.seq
			break
		}
		if !take(e) {
			return v.due
		}
	}
	for _, e := range v.added {
		switch {
		case !e.early || e.seq <= live || v.isRemoved(e.seq):
		case now.before(e.deadline()):
			due = earlier(due, e.deadline())
		case !take(e):
			return v.due
		}
	}
	if live >= v.lastWritten() {
		return due
	}
	return earlier(due, v.expiredEarly(now, live, take))
}

// expiredEarly is expired for the early entries after a Seq that Pebble has.
func (v *logView) expiredEarly(now stamp, after uint64, take func(logEntry) bool) (due stamp) {
	it, err := v.engine.pebble.NewIter(&pebble.IterOptions{LowerBound: v.id.earlyKey(v.due, 0), UpperBound: v.id.earlyKey(never, 0)})
	if err != nil {
		v.err = err
		return v.due
	}
	defer it.Close()
	for ok := it.First(); ok && v.err == nil; ok = it.Next() {
		r := newReader(it.Key()[logPrefixSize:])
		expires, seq := r.stamp(), r.Uint64()
		if now.before(expires) {
			return expires
		}
		if seq > after && seq <= v.lastWritten() {
			if e := v.get(seq); e != nil && !take(*e) {
				return expires
			}
		}
	}
	if err := it.Error(); err != nil {
		v.skip(err) // the entries concerned are removed when those before them have expired
	}
	return never
}

// external returns the data of an entry that is stored in parts, and whether it is intact. If the entry has
// just been replaced, it updates e.
func (v *logView) external(e *logEntry) (data []byte, ok bool) {
	data, err := readParts(v.engine.lookup, e.seq, e.size)
	if err == nil {
		return data, true
	}
	switch now := v.load(e.seq); {
	case now == nil: // it has just been removed
	case now.kind&external == 0:
		*e = *now
		return e.data, true
	default:
		v.skip(err)
	}
	return nil, false
}
