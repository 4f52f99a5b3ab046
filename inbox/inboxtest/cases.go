package inboxtest

import (
	"context"
	"errors"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/sotto-relay/sotto/inbox"
)

type storeCase struct {
	name string
	run  func(*rig)
}

var storeCases = []storeCase{
	{"empty", (*rig).empty},
	{"fields and copies", (*rig).fields},
	{"names", (*rig).names},
	{"reused buffers", (*rig).reusedBuffers},
	{"from a number", (*rig).from},
	{"delete by exact numbers", (*rig).deletes},
	{"numbers are not reused", (*rig).numbers},
	{"changes while iterating", (*rig).changing},
	{"quotas", (*rig).quotas},
	{"quotas of the specification", (*rig).specQuotas},
	{"quotas of senders in all", (*rig).senderTotals},
	{"repeats", (*rig).repeats},
	{"repeats that fit no quota", (*rig).repeatsWithoutRoom},
	{"leases", (*rig).leases},
	{"expiry", (*rig).expiry},
	{"expiry while iterating", (*rig).expiryMeanwhile},
	{"expired entries and quotas", (*rig).expiredQuota},
	{"range and precision of times", (*rig).times},
	{"purge", (*rig).purges},
	{"contexts", (*rig).contexts},
	{"close", (*rig).closes},
	{"reopen", (*rig).reopens},
	{"quotas under concurrent putters", (*rig).totalAtOnce},
	{"order of answers", (*rig).answers},
	{"order under concurrent putters", (*rig).putters},
	{"everything at once", (*rig).stress},
	{"random operations", (*rig).random},
}

func (r *rig) empty() {
	r.has(bob)
	r.delete(bob, 0)
	r.delete(bob, 0, 0, 1, math.MaxUint64)
	r.lease(time.Hour, nil, 0, 1)
	r.check(r.s.Release(ctx, bob, 0, 1))
	r.count(bob, 0, 0)
	r.totals(0, 0)
	equal(r, "purged", len(r.purge(10)), 0)
	n, err := r.s.Purge(ctx, 10, nil)
	r.check(err)
	equal(r, "purged", n, 0)
}

func (r *rig) fields() {
	now := r.clock.Now()
	put := &inbox.Entry{
		To: bob, From: alice, ID: inbox.ID{1, 15: 2}, Form: 255, Flags: 254, Data: []byte("\x00data\xff"),
		Stored: now.Add(-time.Second), Expires: now.Add(time.Hour), Seq: 99,
	}
	want := *put
	want.Data = slices.Clone(put.Data)
	want.Seq = r.store(put)
	if want.Seq == 0 {
		r.Fatal("number 0")
	}
	equal(r, "Seq of the caller's entry", put.Seq, 99)
	put.Data[0] = 'X'
	put.To, put.From = carol, carol
	got := r.list(bob, 0)
	equal(r, "entries", len(got), 1)
	sameEntry(r, got[0], &want)
	got[0].Seq, got[0].To = 0, carol // it belongs to the caller
	sameEntry(r, r.list(bob, 0)[0], &want)

	bare := &inbox.Entry{To: carol}
	seq := r.store(bare)
	got = r.list(carol, 0)
	equal(r, "entries", len(got), 1)
	sameEntry(r, got[0], &inbox.Entry{To: carol, Stored: bare.Stored, Seq: seq})
	r.count(carol, 1, 0)
	r.totals(2, int64(len(want.Data)))
}

// reusedBuffers overwrites an entry and its data as soon as Put has returned, as a relay does.
func (r *rig) reusedBuffers() {
	want := &inbox.Entry{To: bob, From: alice, Data: []byte("data"), Stored: r.clock.Now()}
	res := r.await(func(done func(inbox.Result)) {
		e := *want
		e.Data = slices.Clone(want.Data)
		r.startPut(ctx, &e, inbox.Quota{}, done)
		clear(e.Data)
		e = inbox.Entry{}
	})
	r.check(res.Err)
	want.Seq = res.Seq
	r.sameEntries(r.list(bob, 0), []*inbox.Entry{want})
}

// names puts to names that a careless key encoding mixes up.
func (r *rig) names() {
	names := []string{"", "\x00", "a", "a\x00", "a\x00\x00", "a/b", "ab", "\xff", "\xff\xff", "A", "a ",
		strings.Repeat("k", 32), strings.Repeat("\xff", 32), strings.Repeat("n", 512)}
	seqs := make(map[inbox.Address]uint64)
	for _, realm := range []inbox.Realm{0, 1, 255} {
		for _, name := range names {
			to := inbox.Address{Realm: realm, Name: name}
			seqs[to] = r.store(&inbox.Entry{To: to, From: to, ID: inbox.ID{1}, Data: []byte{1}})
		}
	}
	for to, seq := range seqs {
		r.has(to, seq)
		equal(r, "recipient", r.list(to, 0)[0].To, to)
		equal(r, "sender", r.list(to, 0)[0].From, to)
		r.count(to, 1, 1)
	}
	for to, seq := range seqs {
		r.delete(to, 1, seq)
	}
	r.totals(0, 0)
}

func (r *rig) from() {
	seqs := r.fill(200)
	r.store(&inbox.Entry{To: carol, From: alice})
	if !slices.IsSorted(seqs) {
		r.Fatalf("numbers do not grow: %v", seqs)
	}
	r.hasFrom(bob, 0, seqs...)
	r.hasFrom(bob, seqs[0], seqs...)
	r.hasFrom(bob, seqs[70], seqs[70:]...)
	r.hasFrom(bob, seqs[199]+1)
	r.hasFrom(bob, math.MaxUint64)
	r.delete(bob, 1, seqs[70])
	r.hasFrom(bob, seqs[70], seqs[71:]...)
	for range r.s.Entries(ctx, bob, 0) {
		break
	}
}

func (r *rig) deletes() {
	seqs := r.fill(5)
	other := r.store(&inbox.Entry{To: carol, From: alice, Data: []byte("xyz")})
	r.delete(bob, 1, seqs[2])
	r.delete(bob, 0, seqs[2])
	r.has(bob, seqs[0], seqs[1], seqs[3], seqs[4])
	r.delete(bob, 2, seqs[4], seqs[0], seqs[4], 0, seqs[4]+1, math.MaxUint64)
	r.has(bob, seqs[1], seqs[3])
	r.count(bob, 2, 2)
	r.lease(time.Hour, []uint64{seqs[1]}, seqs[1])
	r.delete(bob, 1, seqs[1])
	r.delete(bob, 1, seqs[3])
	r.has(carol, other)
	r.totals(1, 3)
}

func (r *rig) numbers() {
	var last uint64
	for range 20 {
		for _, seq := range r.fill(3) {
			if seq <= last {
				r.Fatalf("number %d after %d", seq, last)
			}
			last = seq
			r.delete(bob, 1, seq)
		}
		r.store(&inbox.Entry{To: carol, From: alice})
	}
}

func (r *rig) changing() {
	seqs := r.fill(300)
	var seen []uint64
	for e, err := range r.s.Entries(ctx, bob, 0) {
		r.check(err)
		if len(seen) > 0 && e.Seq <= seen[len(seen)-1] {
			r.Fatalf("number %d after %d", e.Seq, seen[len(seen)-1])
		}
		seen = append(seen, e.Seq)
		r.delete(bob, 1, e.Seq)
		if len(seen) <= 300 {
			r.fill(1)
		}
		r.count(bob, 300-max(0, len(seen)-300), int64(300-max(0, len(seen)-300)))
	}
	if len(seen) < 300 || !slices.Equal(seen[:300], seqs) {
		r.Fatalf("saw %d entries, not all that had been there", len(seen))
	}
}

func (r *rig) quotas() {
	entry := func(size int) *inbox.Entry { return &inbox.Entry{To: bob, From: alice, Data: make([]byte, size)} }
	for _, c := range []struct {
		name    string
		sizes   []int // what is there
		size    int   // the new one
		q       inbox.Quota
		err     error
		dropped int
	}{
		{"no bounds", []int{1, 2}, 1 << 20, inbox.Quota{}, nil, 0},
		{"room for one", []int{1, 1}, 1, inbox.Quota{Messages: 3}, nil, 0},
		{"full", []int{1, 1, 1}, 1, inbox.Quota{Messages: 3}, inbox.ErrInboxFull, 0},
		{"more than full", []int{1, 1, 1}, 1, inbox.Quota{Messages: 1}, inbox.ErrInboxFull, 0},
		{"drop one", []int{1, 1, 1}, 1, inbox.Quota{Messages: 3, DropOldest: true}, nil, 1},
		{"drop several", []int{1, 1, 1}, 1, inbox.Quota{Messages: 1, DropOldest: true}, nil, 3},
		{"bytes to the last", []int{4, 4}, 2, inbox.Quota{Bytes: 10}, nil, 0},
		{"a byte too many", []int{4, 4}, 3, inbox.Quota{Bytes: 10}, inbox.ErrInboxFull, 0},
		{"no bytes in a full one", []int{5, 5}, 0, inbox.Quota{Bytes: 10}, nil, 0},
		{"drop bytes", []int{1, 1, 8}, 2, inbox.Quota{Bytes: 10, DropOldest: true}, nil, 2},
		{"drop empty ones on the way", []int{0, 5, 5}, 5, inbox.Quota{Bytes: 10, DropOldest: true}, nil, 2},
		{"drop all", []int{1, 1, 8}, 10, inbox.Quota{Bytes: 10, DropOldest: true}, nil, 3},
		{"too large by itself", []int{1, 1}, 11, inbox.Quota{Bytes: 10, DropOldest: true}, inbox.ErrInboxFull, 0},
		{"too large for an empty one", nil, 11, inbox.Quota{Bytes: 10}, inbox.ErrInboxFull, 0},
		{"both", []int{1, 9}, 5, inbox.Quota{Messages: 2, Bytes: 10, DropOldest: true}, nil, 2},
		{"sender", []int{1, 1}, 1, inbox.Quota{PerSender: 2}, inbox.ErrSenderQuota, 0},
		{"sender and drop", []int{1, 1}, 1, inbox.Quota{PerSender: 2, Messages: 2, DropOldest: true}, inbox.ErrSenderQuota, 0},
	} {
		var there []uint64
		var sum int64
		for _, size := range c.sizes {
			there = append(there, r.store(entry(size)))
			sum += int64(size)
		}
		res := r.put(entry(c.size), c.q)
		if !errors.Is(res.Err, c.err) {
			r.Fatalf("%s: got %v, want %v", c.name, res.Err, c.err)
		}
		sameSeqs(r, c.name+": dropped", seqsOf(res.Dropped), there[:c.dropped])
		for i, d := range res.Dropped {
			sum -= int64(c.sizes[i])
			if d.Data != nil || d.To != bob || d.From != alice {
				r.Fatalf("%s: dropped %+v", c.name, d)
			}
		}
		there = there[c.dropped:]
		if res.Err == nil {
			there = append(there, res.Seq)
			sum += int64(c.size)
		}
		r.has(bob, there...)
		r.count(bob, len(there), sum)
		r.delete(bob, len(there), there...)
	}
	r.totals(0, 0)
}

// specQuotas are default quotas of spec "inbox", met and exceeded by one.
func (r *rig) specQuotas() {
	q := inbox.Quota{Messages: 500, DropOldest: true}
	var seqs []uint64
	for range 501 {
		res := r.put(&inbox.Entry{To: bob, From: alice, Data: []byte("m")}, q)
		r.check(res.Err)
		if len(seqs) == 500 {
			sameSeqs(r, "dropped by the 501st", seqsOf(res.Dropped), seqs[:1])
		}
		seqs = append(seqs, res.Seq)
	}
	r.has(bob, seqs[1:]...)

	q = inbox.Quota{Messages: 10_000, Bytes: 64 << 20, PerSender: 1_000}
	for range 1_000 {
		r.check(r.put(&inbox.Entry{To: carol, From: alice}, q).Err)
	}
	r.isErr(r.put(&inbox.Entry{To: carol, From: alice}, q).Err, inbox.ErrSenderQuota)
	r.check(r.put(&inbox.Entry{To: carol, From: bob}, q).Err)
	r.check(r.put(&inbox.Entry{To: alice, From: alice}, q).Err)
	r.delete(carol, 1, r.list(carol, 0)[0].Seq)
	r.check(r.put(&inbox.Entry{To: carol, From: alice}, q).Err)
	r.isErr(r.put(&inbox.Entry{To: carol, From: alice}, q).Err, inbox.ErrSenderQuota)
}

func (r *rig) senderTotals() {
	q := inbox.Quota{SenderTotal: 3}
	put := func(to, from inbox.Address, d time.Duration, q inbox.Quota, want error) (seq uint64) {
		r.Helper()
		e := &inbox.Entry{To: to, From: from, Data: []byte("x")}
		if d != 0 {
			e.Expires = r.clock.Now().Add(d)
		}
		res := r.put(e, q)
		r.isErr(res.Err, want)
		return res.Seq
	}
	put(alice, alice, 0, inbox.Quota{}, nil) // put without it, so not counted
	toBob := put(bob, alice, 0, q, nil)
	put(carol, alice, time.Minute, q, nil)
	put(alice, alice, time.Hour, q, nil)
	for _, to := range []inbox.Address{alice, bob, carol, {Realm: 2, Name: "dave"}} {
		put(to, alice, 0, q, inbox.ErrSenderQuota)
	}
	put(bob, alice, 0, inbox.Quota{SenderTotal: 4}, nil)
	put(bob, inbox.Address{Realm: 2, Name: "alice"}, 0, q, nil) // another sender
	put(bob, carol, 0, q, nil)

	// What is deleted or has expired makes room, purged or not; what was refused
	// took none.
	put(bob, alice, 0, q, inbox.ErrSenderQuota)
	r.delete(bob, 1, toBob)
	put(bob, alice, 0, inbox.Quota{SenderTotal: 4, Messages: 1}, inbox.ErrInboxFull)
	put(bob, alice, 0, inbox.Quota{SenderTotal: 4}, nil)
	put(bob, alice, 0, inbox.Quota{SenderTotal: 4}, inbox.ErrSenderQuota)
	r.clock.Advance(time.Minute + mayBeLater)
	put(bob, alice, 0, inbox.Quota{SenderTotal: 4}, nil)
	put(bob, alice, 0, inbox.Quota{SenderTotal: 4}, inbox.ErrSenderQuota)
	equal(r, "purged", len(r.purge(10)), 1)
	put(bob, alice, 0, inbox.Quota{SenderTotal: 4}, inbox.ErrSenderQuota)
	r.clock.Advance(time.Hour)
	equal(r, "purged", len(r.purge(10)), 1)
	put(bob, alice, 0, inbox.Quota{SenderTotal: 4}, nil)
	put(bob, alice, 0, inbox.Quota{SenderTotal: 4}, inbox.ErrSenderQuota)

	// A repeat is no other entry, and dropping makes room, but not for the one
	// that drops.
	id := &inbox.Entry{To: carol, From: carol, ID: inbox.ID{1}}
	r.isErr(r.put(id, q).Err, nil)
	equal(r, "repeat", r.put(id, inbox.Quota{SenderTotal: 1}).Repeat, true)
	full := inbox.Quota{SenderTotal: 2, Messages: 1, DropOldest: true}
	r.isErr(r.put(&inbox.Entry{To: carol, From: carol}, full).Err, inbox.ErrSenderQuota)
	equal(r, "dropped", len(r.put(&inbox.Entry{To: carol, From: bob}, full).Dropped), 1)
	put(carol, carol, 0, inbox.Quota{SenderTotal: 2}, nil)

	if r.o.Reopen != nil {
		r.s = r.o.Reopen(r.T, r.s)
		put(bob, alice, 0, inbox.Quota{SenderTotal: 4}, inbox.ErrSenderQuota)
		put(bob, alice, 0, inbox.Quota{SenderTotal: 5}, nil)
	}
}

func (r *rig) repeats() {
	id := inbox.ID{7}
	e := &inbox.Entry{To: bob, From: alice, ID: id, Data: []byte("first")}
	seq := r.store(e)
	again := *e
	again.Data = []byte("second")
	if res := r.put(&again, inbox.Quota{}); res.Err != nil || !res.Repeat || res.Seq != seq {
		r.Fatalf("repeat of entry %d: got %+v", seq, res)
	}
	equal(r, "data", string(r.list(bob, 0)[0].Data), "first")
	r.lease(time.Hour, []uint64{seq}, seq)
	equal(r, "repeat of a leased one", r.put(e, inbox.Quota{}).Repeat, true)

	r.store(&inbox.Entry{To: bob, From: carol, ID: id})
	r.store(&inbox.Entry{To: bob, From: alice, ID: inbox.ID{15: 7}})
	r.store(&inbox.Entry{To: carol, From: alice, ID: id})
	r.store(&inbox.Entry{To: bob, From: alice})
	r.store(&inbox.Entry{To: bob, From: alice}) // no id, no repeat
	r.count(bob, 5, 5)

	r.delete(bob, 1, seq)
	if next := r.store(e); next <= seq {
		r.Fatalf("number %d after %d", next, seq)
	}

	// One that was dropped, and one that has expired, are not stored any more.
	e.To = alice
	r.store(e)
	r.check(r.put(&inbox.Entry{To: alice, From: bob}, inbox.Quota{Messages: 1, DropOldest: true}).Err)
	e.Expires = r.clock.Now().Add(time.Second)
	r.store(e)
	r.pass(e.Expires)
	e.Expires = time.Time{}
	r.store(e)
	equal(r, "repeat", r.put(e, inbox.Quota{}).Repeat, true)
}

// repeatsWithoutRoom looks up IDs as a relay does for the logs of groups.
func (r *rig) repeatsWithoutRoom() {
	for _, to := range []inbox.Address{bob, feed} {
		e := &inbox.Entry{To: to, From: alice, ID: inbox.ID{7}, Data: []byte("data")}
		seq := r.store(e)
		quotas := []inbox.Quota{{Bytes: 1}, {Messages: 1}, {PerSender: 1}, {SenderBytes: 1}, {Messages: 1, DropOldest: true}}
		for _, q := range quotas {
			res := r.put(e, q)
			if res.Err != nil || !res.Repeat || res.Seq != seq || len(res.Dropped) != 0 {
				r.Fatalf("a repeat must be reported even under the quota %+v: got %+v", q, res)
			}
		}
		e.ID = inbox.ID{8}
		r.isErr(r.put(e, inbox.Quota{Bytes: 1}).Err, inbox.ErrInboxFull)
		r.has(to, seq)
	}
}

func (r *rig) leases() {
	s := r.fill(5)
	end := r.clock.Now().Add(time.Minute)
	r.lease(time.Minute, []uint64{s[1], s[3]}, s[1], s[3], s[3], 0, s[4]+1, math.MaxUint64)
	r.has(bob, s[0], s[2], s[4])
	r.count(bob, 5, 5)
	r.lease(time.Hour, []uint64{s[0]}, s[0], s[1], s[3])
	r.check(r.s.Release(ctx, bob, s[3], s[3], s[2], 0, math.MaxUint64))
	r.has(bob, s[2], s[3], s[4])
	r.advanceTo(end.Add(-time.Second))
	r.has(bob, s[2], s[3], s[4])
	r.pass(end)
	r.has(bob, s[1], s[2], s[3], s[4])
	r.lease(time.Minute, []uint64{s[1]}, s[1])
	r.delete(bob, 1, s[1])
	r.has(bob, s[2], s[3], s[4])
	r.clock.Advance(time.Hour)
	r.has(bob, s[0], s[2], s[3], s[4])

	// A lease into the past has lapsed already, and the numbers of one recipient mean nothing for another.
	r.lease(-time.Second, []uint64{s[0]}, s[0])
	r.lease(time.Hour, []uint64{s[3]}, s[3])
	got, err := r.s.Lease(ctx, carol, r.clock.Now().Add(time.Hour), s[2])
	r.check(err)
	sameSeqs(r, "leased", got, nil)
	r.check(r.s.Release(ctx, carol, s[3]))
	r.delete(carol, 0, s[4])
	r.has(bob, s[0], s[2], s[4])

	// A leased entry expires.
	seq := r.store(&inbox.Entry{To: bob, From: alice, Expires: r.clock.Now().Add(time.Second)})
	r.lease(time.Hour, []uint64{seq}, seq)
	r.clock.Advance(2 * time.Second)
	r.lease(time.Hour, nil, seq)
	r.count(bob, 4, 4)
	sameSeqs(r, "purged", seqsOf(r.purge(10)), []uint64{seq})

	res := r.put(&inbox.Entry{To: bob, From: alice, Data: []byte("x")}, inbox.Quota{Messages: 1, DropOldest: true})
	r.check(res.Err)
	sameSeqs(r, "dropped, leased or not", seqsOf(res.Dropped), []uint64{s[0], s[2], s[3], s[4]})
}

// contexts allows a call to ignore an ended context, but not to hide that it has stopped early.
func (r *rig) contexts() {
	seqs := r.fill(3)
	running, cancel := context.WithCancel(ctx)
	defer cancel()
	for _, what := range []string{"that ends in the loop", "that has ended"} {
		var got []uint64
		var failure error
		for e, err := range r.s.Entries(running, bob, 0) {
			if failure != nil || len(got) > len(seqs) {
				r.Fatalf("Entries with a context %s goes on after %v, %v", what, got, failure)
			}
			failure = err
			if err == nil {
				got = append(got, e.Seq)
			}
			cancel()
		}
		if failure != nil {
			r.isErr(failure, context.Canceled)
		} else {
			sameSeqs(r, "entries without an error, with a context "+what, got, seqs)
		}
	}
	for name, err := range r.callAll(running) {
		if err != nil && !errors.Is(err, context.Canceled) {
			r.Fatalf("%s with a context that has ended: %v", name, err)
		}
	}
	r.has(bob, seqs...)
}

// callAll calls every method but Close for carol, and returns the errors.
func (r *rig) callAll(ctx context.Context) map[string]error {
	errs := map[string]error{"Entries": nil}
	for _, errs["Entries"] = range r.s.Entries(ctx, carol, 0) {
		break
	}
	_, errs["Delete"] = r.s.Delete(ctx, carol, 1)
	_, errs["Lease"] = r.s.Lease(ctx, carol, r.clock.Now().Add(time.Hour), 1)
	errs["Release"] = r.s.Release(ctx, carol, 1)
	_, _, errs["Count"] = r.s.Count(ctx, carol)
	_, _, errs["Totals"] = r.s.Totals(ctx)
	_, errs["Purge"] = r.s.Purge(ctx, 1, nil)
	errs["Put"] = r.await(func(done func(inbox.Result)) { r.startPut(ctx, &inbox.Entry{To: carol}, inbox.Quota{}, done) }).Err
	return errs
}

func (r *rig) closes() {
	r.fill(100)
	n := 0
	for range r.s.Entries(ctx, bob, 0) { // it may go on to the end, or fail
		n++
		if n > 101 {
			r.Fatal("Entries does not end after Close")
		}
		r.check(r.s.Close())
	}
	r.check(r.s.Close())
	for name, err := range r.callAll(ctx) {
		if !errors.Is(err, inbox.ErrClosed) {
			r.Fatalf("%s after Close: got error %v, want %v", name, err, inbox.ErrClosed)
		}
	}
}

func (r *rig) reopens() {
	if r.o.Reopen == nil {
		r.Skip("Options.Reopen is nil, so persistence is not tested")
	}
	seqs := r.fill(5)
	soon := r.store(&inbox.Entry{To: bob, From: alice, Expires: r.clock.Now().Add(time.Minute)})
	r.lease(time.Hour, seqs[:2], seqs[:2]...)
	r.delete(bob, 1, seqs[3])
	r.s = r.o.Reopen(r.T, r.s)
	r.has(bob, seqs[0], seqs[1], seqs[2], seqs[4], soon)
	r.clock.Advance(time.Minute + mayBeLater)
	r.s = r.o.Reopen(r.T, r.s)
	r.has(bob, seqs[0], seqs[1], seqs[2], seqs[4])
	sameSeqs(r, "purged", seqsOf(r.purge(10)), []uint64{soon})
	r.totals(4, 4)
	if seq := r.store(&inbox.Entry{To: bob, From: alice}); seq <= seqs[4] {
		r.Fatalf("number %d after %d", seq, seqs[4])
	}
}
