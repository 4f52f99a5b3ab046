package inbox

import (
	"iter"
	"maps"
	"math"
	"slices"
	"strings"
	"time"
)

// Never is the expiry time of a record that does not expire (about 292 years).
const Never = time.Duration(math.MaxInt64)

// An Index is the in-memory bookkeeping for implementations of [Store]. It tracks the
// order, senders, sizes and expiry of the entries in each inbox, and enforces a [Quota].
// It does not hold message data; the caller attaches a value of type V to each entry.
//
// Times are durations since an epoch that the caller chooses, and the current time must
// not be negative, except in Admit. Sizes are len(Entry.Data). The zero value is an
// empty index. An Index is not safe for concurrent use.
type Index[V any] struct {
	// Totals are the counts for Quota.SenderTotal, which several indices may
	// share. Nil makes Admit ignore that quota.
	Totals *SenderTotals[V]

	boxes    table[Address, *box[V]]
	senders  table[senderKey[V], *sender]
	ids      table[idKey, *Record[V]]
	expiring heap[*box[V]]
	last     uint64 // the last Seq given
	messages int
	bytes    int64
	realms   []realmSum // realms is indexed by Realm.
}

type realmSum struct {
	messages int
	bytes    int64
}

// A Record is an entry in an [Index]. Callers may modify only Leased.
type Record[V any] struct {
	Seq     uint64
	ID      ID
	Size    int // len(Entry.Data)
	Expires time.Duration
	Leased  time.Duration // Leased is the time until which the entry is hidden.
	Value   V

	box     *box[V]
	from    *sender
	place   int32 // place is the position in box.expiring.
	inTotal int32 // inTotal is the position in account.expiring. The lock of the totals guards it.
	total   bool  // was counted in a total
}

// To returns the recipient.
func (rec *Record[V]) To() Address { return rec.box.to }

// From returns the sender.
func (rec *Record[V]) From() Address { return rec.from.address }

func (rec *Record[V]) due() time.Duration { return rec.Expires }
func (rec *Record[V]) at() *int32         { return &rec.place }

// A sender has entries in one box.
type sender struct {
	address Address
	count   int
	bytes   int64
}

type senderKey[V any] struct {
	to   *box[V]
	from Address
}

type idKey struct {
	from *sender
	id   ID
}

// An Admission is the answer to [Index.Admit].
type Admission[V any] struct {
	Expired []*Record[V] // expired records that Admit removed from the inbox
	Repeat  *Record[V]   // the entry that is stored already
	Dropped []*Record[V] // must be removed before the new one is added
	Err     error        // nil, ErrExpired, ErrInboxFull, ErrSenderQuota
}

// Admit removes the recipient's expired records and decides whether e may be stored under
// q. If the result has neither Repeat nor Err, Admit has reserved a place in Totals. The
// caller must then either Remove the Dropped records and Add e, or call Withdraw.
func (x *Index[V]) Admit(e *Entry, size int, expires time.Duration, q Quota, now time.Duration) (a Admission[V]) {
	if expires <= now {
		a.Err = ErrExpired
		return a
	}
	if b := x.boxes.get(e.To); b != nil {
		for rec := b.expired(now); rec != nil; rec = b.expired(now) {
			x.Remove(rec)
			a.Expired = append(a.Expired, rec)
		}
	}
	b := x.boxes.get(e.To)
	from := x.senders.get(senderKey[V]{b, e.From})
	if a.Repeat = x.ids.get(idKey{from, e.ID}); a.Repeat != nil {
		return a
	}
	if from != nil && q.PerSender > 0 && from.count >= q.PerSender {
		a.Err = ErrSenderQuota
		return a
	}
	dropped, ok := b.victims(q, int64(size))
	if !ok {
		a.Err = ErrInboxFull
		return a
	}
	overShare := from != nil && q.SenderBytes > 0 && from.bytes > q.SenderBytes-int64(size)
	if overShare || !x.Totals.take(e.From, q.SenderTotal, now) {
		a.Err = ErrSenderQuota
		return a
	}
	a.Dropped = dropped
	return a
}

// Withdraw releases the reservation of a successful Admit that is not followed by Add.
func (x *Index[V]) Withdraw(e *Entry, q Quota) { x.Totals.untake(e.From, q.SenderTotal) }

// Add adds an entry that Admit has accepted, with the next sequence number.
func (x *Index[V]) Add(e *Entry, size int, expires time.Duration, q Quota, v V) *Record[V] {
	x.last++
	return x.add(e, x.last, size, expires, q.SenderTotal > 0, v)
}

// Restore adds a previously stored entry under e.Seq, without checking quotas. The entries
// of a recipient must be restored in order of Seq. counted tells whether the entry was put
// with a Quota.SenderTotal.
func (x *Index[V]) Restore(e *Entry, size int, expires time.Duration, counted bool, v V) *Record[V] {
	if counted {
		x.Totals.take(e.From, math.MaxInt, 0)
	}
	x.Skip(e.Seq)
	return x.add(e, e.Seq, size, expires, counted, v)
}

// Skip ensures that future sequence numbers are greater than seq.
func (x *Index[V]) Skip(seq uint64) { x.last = max(x.last, seq) }

func (x *Index[V]) add(e *Entry, seq uint64, size int, expires time.Duration, counted bool, v V) *Record[V] {
	b := x.boxes.get(e.To)
	if b == nil {
		b = &box[V]{to: e.To}
		b.to.Name = strings.Clone(e.To.Name) // may be a part of something large
		x.boxes.set(b.to, b)
	}
	from := x.senders.get(senderKey[V]{b, e.From})
	if from == nil {
		from = &sender{address: e.From}
		from.address.Name = strings.Clone(e.From.Name)
		x.senders.set(senderKey[V]{b, from.address}, from)
	}
	rec := &Record[V]{Seq: seq, ID: e.ID, Size: size, Expires: expires, Value: v, box: b, from: from}
	from.count++
	from.bytes += int64(size)
	if rec.ID != (ID{}) {
		x.ids.set(idKey{from, rec.ID}, rec)
	}
	b.slots = append(b.slots, slot[V]{seq, rec})
	b.live++
	b.bytes += int64(size)
	x.count(e.To.Realm, 1, size)
	if expires != Never {
		b.expiring.set(rec)
		x.expiring.set(b)
	}
	if counted {
		x.Totals.add(rec)
	}
	return rec
}

// Replace puts a changed copy in the place of a record, which others may still be reading. expires must be Never if
// and only if that of the record is.
func (x *Index[V]) Replace(old *Record[V], size int, expires time.Duration, v V) {
	b, growth := old.box, size-old.Size
	rec := &Record[V]{
		Seq: old.Seq, ID: old.ID, Size: size, Expires: expires, Leased: old.Leased, Value: v,
		box: b, from: old.from, place: old.place,
	}
	i, _ := b.search(rec.Seq)
	b.slots[i].Record = rec
	if rec.place != 0 {
		b.expiring[rec.place-1] = rec
		b.expiring.set(rec)
		x.expiring.set(b)
	}
	if k := (idKey{rec.from, rec.ID}); x.ids.get(k) == old {
		x.ids.set(k, rec)
	}
	x.Totals.replace(old, rec)
	b.bytes += int64(growth)
	rec.from.bytes += int64(growth)
	x.count(b.to.Realm, 0, growth)
}

// Remove removes rec, which must be in the index.
func (x *Index[V]) Remove(rec *Record[V]) {
	b := rec.box
	if rec.Expires != Never {
		b.expiring.remove(rec)
		if len(b.expiring) == 0 {
			x.expiring.remove(b)
		} else {
			x.expiring.set(b)
		}
	}
	b.empty(rec.Seq)
	b.bytes -= int64(rec.Size)
	x.count(b.to.Realm, -1, -rec.Size)
	x.ForgetID(rec)
	rec.from.bytes -= int64(rec.Size)
	if rec.from.count--; rec.from.count == 0 {
		x.senders.delete(senderKey[V]{b, rec.from.address})
	}
	if b.live == 0 {
		x.boxes.delete(b.to)
	}
	x.Totals.remove(rec)
}

// ForgetID makes Admit treat another entry with the sender and ID of rec as new, not
// as a repeat. It is for a record whose data is lost.
func (x *Index[V]) ForgetID(rec *Record[V]) {
	if k := (idKey{rec.from, rec.ID}); x.ids.get(k) == rec {
		x.ids.delete(k)
	}
}

// Find returns a record of a recipient, or nil.
func (x *Index[V]) Find(to Address, seq uint64) *Record[V] {
	if b := x.boxes.get(to); b != nil {
		if i, ok := b.search(seq); ok {
			return b.slots[i].Record
		}
	}
	return nil
}

// Visible fills batch, in order, with the recipient's records that have from <= Seq <=
// last and are neither expired nor leased. It returns their number.
func (x *Index[V]) Visible(batch []*Record[V], to Address, from, last uint64, now time.Duration) (n int) {
	b := x.boxes.get(to)
	if b == nil {
		return 0
	}
	i, _ := b.search(from)
	for _, sl := range b.slots[i:] {
		if n == len(batch) || sl.seq > last {
			break
		}
		if sl.Record != nil && sl.Expires > now && sl.Leased <= now {
			batch[n] = sl.Record
			n++
		}
	}
	return n
}

// All yields all records, including expired and leased ones, grouped by recipient and in
// order of Seq within each group. The index must not be modified during the iteration.
func (x *Index[V]) All() iter.Seq[*Record[V]] {
	return func(yield func(*Record[V]) bool) {
		for _, b := range x.boxes.m {
			if !b.all(yield) {
				return
			}
		}
	}
}

// Addressees returns all recipients that have records.
func (x *Index[V]) Addressees() []Address {
	return slices.AppendSeq(make([]Address, 0, len(x.boxes.m)), maps.Keys(x.boxes.m))
}

// Of yields a recipient's records, in order of their numbers.
func (x *Index[V]) Of(to Address) iter.Seq[*Record[V]] {
	return func(yield func(*Record[V]) bool) {
		if b := x.boxes.get(to); b != nil {
			b.all(yield)
		}
	}
}

// Last returns the greatest Seq so far.
func (x *Index[V]) Last() uint64 { return x.last }

// Expired returns a record that has expired, or nil.
func (x *Index[V]) Expired(now time.Duration) *Record[V] {
	if len(x.expiring) == 0 {
		return nil
	}
	return x.expiring[0].expired(now)
}

// Count returns how many unexpired records a recipient has, and the sum of their
// sizes.
func (x *Index[V]) Count(to Address, now time.Duration) (messages int, bytes int64) {
	b := x.boxes.get(to)
	if b == nil {
		return 0, 0
	}
	messages, bytes = b.live, b.bytes
	b.expiring.until(now, func(rec *Record[V]) {
		messages--
		bytes -= int64(rec.Size)
	})
	return messages, bytes
}

// Sum returns how many records there are, and the sum of their sizes.
func (x *Index[V]) Sum() (messages int, bytes int64) { return x.messages, x.bytes }

// RealmSum is Sum for the recipients in one realm.
func (x *Index[V]) RealmSum(r Realm) (messages int, bytes int64) {
	if int(r) >= len(x.realms) {
		return 0, 0
	}
	return x.realms[r].messages, x.realms[r].bytes
}

// count updates the sums.
func (x *Index[V]) count(r Realm, messages, size int) {
	for int(r) >= len(x.realms) {
		x.realms = append(x.realms, realmSum{})
	}
	x.messages += messages
	x.bytes += int64(size)
	x.realms[r].messages += messages
	x.realms[r].bytes += int64(size)
}
