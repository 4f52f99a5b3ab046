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
